//! Errors that have an exit code of their own.

use std::{io, process::ExitCode};

use aether_node_api::client::ClientError;

use crate::settings::SettingsError;

/// A wait timed out: exit code 4.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TimedOut(pub String);

/// The user interrupted an unfinished command: exit code 130, as for a process killed by SIGINT.
#[derive(Debug, thiserror::Error)]
#[error("interrupted: the command may have taken effect")]
pub struct Interrupted;

/// Like [`Interrupted`], for a command that can say what became of its work.
#[derive(Debug, thiserror::Error)]
#[error("interrupted: {0}")]
pub struct Signalled(pub String);

/// The command line is invalid in a way that its parser can't see: exit code 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Usage(pub String);

/// The doctor found a problem: exit code 5.
#[derive(Debug, thiserror::Error)]
#[error("problems found: see the lines marked !!")]
pub struct NetworkProblem;

/// No node is reachable: exit code 3.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NoNode(pub String);

/// Whether the output's reader is gone. A broken pipe to the node doesn't count.
pub fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let is_broken = |cause: &io::Error| cause.kind() == io::ErrorKind::BrokenPipe;
    let is_printing = !error.chain().any(|cause| cause.is::<ClientError>());
    is_printing && error.chain().any(|cause| cause.downcast_ref().is_some_and(is_broken))
}

pub fn exit_code(error: &anyhow::Error) -> ExitCode {
    for cause in error.chain() {
        if cause.is::<Interrupted>() || cause.is::<Signalled>() {
            return ExitCode::from(130);
        }
        if cause.is::<TimedOut>() {
            return ExitCode::from(4);
        }
        if cause.is::<NoNode>() {
            return ExitCode::from(3);
        }
        if cause.is::<NetworkProblem>() {
            return ExitCode::from(5);
        }
        if cause.is::<SettingsError>() || cause.is::<Usage>() {
            return ExitCode::from(2);
        }
        match cause.downcast_ref::<ClientError>() {
            Some(
                ClientError::Url { .. }
                | ClientError::Name { .. }
                | ClientError::EmptyName
                | ClientError::TooLong { .. }
                | ClientError::Token(_)
                | ClientError::Tls(_),
            ) => return ExitCode::from(2),
            Some(ClientError::Refused(problem)) if problem.status == 504 => {
                return ExitCode::from(4);
            }
            Some(ClientError::Broken { source, .. }) if source.is_timeout() => {
                return ExitCode::from(4);
            }
            Some(ClientError::Refused(_) | ClientError::Messages(_)) => return ExitCode::from(1),
            Some(_) => return ExitCode::from(3),
            None => {}
        }
    }
    ExitCode::from(1)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn exit_codes_follow_the_cause() {
        let code = |error: anyhow::Error| format!("{:?}", exit_code(&error));
        let expected = |code: u8| format!("{:?}", ExitCode::from(code));
        assert_eq!(code(anyhow::anyhow!("x")), expected(1));
        assert_eq!(code(anyhow::Error::new(SettingsError::NoHome).context("y")), expected(2));
        assert_eq!(code(NoNode(String::new()).into()), expected(3));
        assert_eq!(code(TimedOut(String::new()).into()), expected(4));
        assert_eq!(code(NetworkProblem.into()), expected(5));
        assert_eq!(code(Interrupted.into()), expected(130));
    }

    #[test]
    fn only_a_reader_that_has_left_is_no_error() {
        let left = || io::Error::from(io::ErrorKind::BrokenPipe);
        assert!(is_broken_pipe(&anyhow::Error::from(left()).context("can't print")));
        assert!(!is_broken_pipe(&ClientError::Messages(left().into()).into()));
    }

    #[tokio::test]
    async fn a_node_that_does_not_answer_is_distinguished_from_one_that_is_gone() {
        // The OS accepts the connection, but nothing reads from it.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", silent.local_addr().unwrap());
        let http = reqwest::Client::builder().no_proxy().timeout(Duration::from_millis(50));
        let source = http.build().unwrap().get(&url).send().await.unwrap_err();
        let error = anyhow::Error::from(ClientError::Broken { url, source });
        assert!(error.to_string().contains("may have taken effect"), "{error}");
        assert_eq!(format!("{:?}", exit_code(&error)), format!("{:?}", ExitCode::from(4)));
    }
}
