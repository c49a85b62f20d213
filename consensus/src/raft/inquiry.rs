//! Inquiries: asking a node for the status of its replicas of some groups, on a dedicated stream.
//!
//! Inquiries determine a group's [health](super::health), find members that a ticket doesn't list,
//! and tell a group that it has been superseded. Any node may be asked, so the group's secret is
//! never sent. Instead, each side proves that it knows the secret with a hash of the secret and
//! both nodes' keys.
//!
//! The request is one frame: a count, and for each group its name (2 + n) and a proof (32). The
//! response is one frame: a count, and a length-prefixed answer for each group. A later release may
//! append fields to an answer.
//!
//! | first byte | the node has | then |
//! |---|---|---|
//! | 0 | no group of that name | |
//! | 1 | another of that name | whether that is superseded or halted (1), and the [`Tombstone`]s of its predecessors |
//! | 2 | that group | its own proof (32), those tombstones, and a flag (1) with the [`Report`] if it has one |

use std::time::Duration;

use aether_core::{
    Domain, Hash, PublicKey,
    wire::{Reader, WireError, Writer},
};
use aether_mesh::{
    Node, OpenError, Stream,
    identity::{peer_id, public_key},
};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use super::{
    host::{Admin, Request},
    proto::{read_bytes, write_bytes},
    report::{Report, read_flag, read_list},
    storage::encode,
    ticket::{Invitation, MAX_NAME, Secret, Tombstone},
};

/// The name of the streams.
pub(super) const STREAM: &str = "raft/1/inquiry";
const ASKER: Domain = Domain::new("aether 2026-12 raft inquiry question v1");
const ANSWERER: Domain = Domain::new("aether 2026-12 raft inquiry answer v1");
/// The maximum number of groups in one inquiry: enough for a sharded map and a few more.
pub(super) const MAX_QUESTIONS: usize = 512;
const MAX_QUESTION_FRAME: usize = 64 << 10;
const MAX_ANSWER_FRAME: usize = 8 << 20;
/// The time after which a node that hasn't answered counts as down.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A question about one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Question {
    pub(super) name: String,
    proof: Hash,
}

/// The answer to a [`Question`], in its wire form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer(Held);

#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly every answer has a report")]
enum Held {
    Nothing,
    Other { is_superseded: bool, predecessors: Vec<Tombstone> },
    Same { proof: Hash, predecessors: Vec<Tombstone>, report: Option<Report> },
}

/// The result of asking one node about one group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly every answer has a report")]
pub(super) enum Finding {
    /// The node has not answered.
    Down,
    /// The node has no copy of the group, or only a superseded group of the same name.
    NoCopy,
    /// The node has an unrelated group of the same name.
    NameConflict,
    /// The node has a group that supersedes this one.
    Successor,
    /// The node has a copy of the group. `report` is `None` if the copy has not been opened.
    Copy { predecessors: Vec<Tombstone>, report: Option<Report> },
}

/// The asking and the answering node of an inquiry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parties {
    pub(super) asker: PublicKey,
    pub(super) answerer: PublicKey,
}

impl Parties {
    fn proof(&self, side: Domain, secret: &Secret) -> Hash {
        side.hash(&[&secret.0[..], self.asker.as_bytes(), self.answerer.as_bytes()].concat())
    }

    fn question(&self, group: &Invitation) -> Question {
        Question { name: group.name.clone(), proof: self.proof(ASKER, &group.secret) }
    }

    /// Answers a question that names a stored group. Only an asker that knows the group's secret
    /// gets the report.
    pub(super) fn answer(
        &self,
        question: &Question,
        secret: &Secret,
        succession: &super::storage::Succession,
        report: impl FnOnce() -> Option<Report>,
    ) -> Answer {
        let predecessors = succession.predecessors.clone();
        Answer(if question.proof == self.proof(ASKER, secret) {
            Held::Same { proof: self.proof(ANSWERER, secret), predecessors, report: report() }
        } else {
            // A halted copy asks nobody, so it never learns of a successor. It serves nothing.
            let has_halted =
                report().is_some_and(|report| !report.is_running && report.halt().is_some());
            Held::Other {
                is_superseded: succession.successor.is_some() || has_halted,
                predecessors,
            }
        })
    }

    fn conclude(&self, secret: &Secret, Answer(held): Answer) -> Finding {
        match held {
            Held::Same { proof, predecessors, report } if proof == self.proof(ANSWERER, secret) => {
                let report = report.filter(|report| report.replica.node == self.answerer);
                Finding::Copy { predecessors, report }
            }
            Held::Other { predecessors, .. } if predecessors.contains(&secret.tombstone()) => {
                Finding::Successor
            }
            Held::Other { is_superseded: false, .. } => Finding::NameConflict,
            Held::Nothing | Held::Other { .. } | Held::Same { .. } => Finding::NoCopy,
        }
    }
}

impl Answer {
    /// The answer of a node that has no group with the requested name.
    pub(super) const NOTHING: Self = Self(Held::Nothing);

    fn write(&self, writer: &mut Writer) {
        match &self.0 {
            Held::Nothing => _ = writer.u8(0),
            Held::Other { is_superseded, predecessors } => {
                Tombstone::write_all(predecessors, writer.u8(1).u8((*is_superseded).into()));
            }
            Held::Same { proof, predecessors, report } => {
                Tombstone::write_all(predecessors, writer.u8(2).array(proof.as_bytes()));
                writer.u8(report.is_some().into());
                report.iter().for_each(|report| report.write(writer));
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self(match reader.u8()? {
            1 => Held::Other {
                is_superseded: read_flag(reader)?,
                predecessors: Tombstone::read_all(reader)?,
            },
            2 => Held::Same {
                proof: Hash::from_bytes(reader.array()?),
                predecessors: Tombstone::read_all(reader)?,
                report: read_flag(reader)?.then(|| Report::read(reader)).transpose()?,
            },
            _ => Held::Nothing,
        }))
    }
}

fn encode_questions(questions: &[Question]) -> Vec<u8> {
    encode(|writer| {
        writer.varint(questions.len() as u64);
        for Question { name, proof } in questions {
            writer.bytes16(name.as_bytes()).array(proof.as_bytes());
        }
    })
}

fn decode_questions(bytes: &[u8]) -> Result<Vec<Question>, WireError> {
    read_list(&mut Reader::new(bytes), |reader| {
        let name = String::from_utf8_lossy(reader.bytes16(MAX_NAME)?).into_owned();
        Ok(Question { name, proof: Hash::from_bytes(reader.array()?) })
    })
}

fn encode_answers(answers: &[Answer]) -> Vec<u8> {
    encode(|writer| {
        writer.varint(answers.len() as u64);
        answers.iter().for_each(|answer| write_bytes(writer, &encode(|part| answer.write(part))));
    })
}

fn decode_answers(bytes: &[u8]) -> Result<Vec<Answer>, WireError> {
    let mut reader = Reader::new(bytes);
    let count = reader.varint()?.min(MAX_QUESTIONS as u64);
    (0..count).map(|_| Answer::read(&mut Reader::new(read_bytes(&mut reader)?))).collect()
}

async fn ask_host(
    host: &mpsc::Sender<Request>,
    asker: PublicKey,
    questions: Vec<Question>,
) -> Option<Vec<Answer>> {
    let (reply, answers) = oneshot::channel();
    host.send(Request::Admin(Box::new(Admin::Answer(asker, questions, reply)))).await.ok()?;
    answers.await.ok()
}

/// Answers another node's inquiry.
pub(super) async fn serve(stream: Stream, host: mpsc::Sender<Request>) -> Option<()> {
    let asker = public_key(&stream.peer())?;
    let (mut writer, mut reader) = stream.into_frames(MAX_ANSWER_FRAME);
    let exchange = async {
        let frame = reader.next().await.ok()?.filter(|frame| frame.len() <= MAX_QUESTION_FRAME)?;
        let questions = decode_questions(&frame).ok().filter(|all| all.len() <= MAX_QUESTIONS)?;
        let answers = ask_host(&host, asker, questions).await?;
        writer.send(encode_answers(&answers).into()).await.ok()?;
        // Dropping the stream could discard data that is still in flight.
        reader.next().await.ok().map(drop)
    };
    timeout(TIMEOUT, exchange).await.ok()?
}

/// Sends an inquiry to another node. On failure, the error is a `Finding` that applies to all
/// groups.
async fn ask_peer(
    node: &Node,
    peer: &PublicKey,
    questions: &[Question],
) -> Result<Vec<Answer>, Finding> {
    let stream = match node.open_stream(peer_id(peer), STREAM).await {
        Ok(stream) => stream,
        // A node accepts no Raft streams until it has a group.
        Err(OpenError::NotTaken { .. }) => return Err(Finding::NoCopy),
        Err(_) => return Err(Finding::Down),
    };
    let (mut writer, mut reader) = stream.into_frames(MAX_ANSWER_FRAME);
    writer.send(encode_questions(questions).into()).await.map_err(|_| Finding::Down)?;
    let frame = reader.next().await.ok().flatten().ok_or(Finding::Down)?;
    decode_answers(&frame).map_err(|_| Finding::Down)
}

/// Asks a node, which may be this one, about up to [`MAX_QUESTIONS`] groups. Returns a finding for
/// each, within two seconds.
pub(super) async fn ask(
    node: &Node,
    host: &mpsc::Sender<Request>,
    answerer: PublicKey,
    groups: &[Invitation],
) -> Vec<Finding> {
    let parties = Parties { asker: node.secret_key().public(), answerer };
    let questions: Vec<Question> = groups.iter().map(|group| parties.question(group)).collect();
    let answers = if answerer == parties.asker {
        ask_host(host, answerer, questions).await.ok_or(Finding::Down)
    } else {
        let asked = timeout(TIMEOUT, Box::pin(ask_peer(node, &answerer, &questions))).await;
        asked.unwrap_or(Err(Finding::Down))
    };
    // In a closed mesh, a read-only node must not be able to stop a group, even if it knows the
    // group's secret.
    let may_write = node.may_write(&peer_id(&answerer));
    let conclude =
        |(group, answer): (&Invitation, Answer)| match parties.conclude(&group.secret, answer) {
            Finding::Successor if !may_write => Finding::NameConflict,
            finding => finding,
        };
    match answers {
        Ok(answers) if answers.len() == groups.len() => {
            groups.iter().zip(answers).map(conclude).collect()
        }
        Ok(_) => vec![Finding::Down; groups.len()],
        Err(finding) => vec![finding; groups.len()],
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::raft::{
        Halt,
        proto::{LogId, Membership, ReplicaId, Vitals},
        report::Follower,
        storage::Succession,
    };

    const SECRET: Secret = Secret([7; 16]);
    const OTHER: Secret = Secret([8; 16]);

    fn key(byte: u8) -> PublicKey {
        PublicKey::from_bytes([byte; 32])
    }

    fn report() -> Report {
        let [replica, id] = [2, 3].map(|byte| ReplicaId { node: key(byte), incarnation: 5 });
        Report {
            replica,
            is_running: true,
            is_writable: false,
            term: 4,
            leader: Some(replica),
            last: LogId { term: 4, index: 300 },
            commit: 299,
            membership: Arc::new(Membership { voters: [replica, id].into(), ..Default::default() }),
            followers: vec![Follower { id, matched: 9, is_active: true, is_current: false }],
            vitals: Some(Vitals {
                skew: -7,
                awaits_members: true,
                unreachable: [key(3)].into(),
                halt: Some(Halt::LogDiffers { peer: key(3), index: 299 }),
                ..Vitals::default()
            }),
        }
    }

    /// Runs an inquiry about `SECRET` from node 1 to node 2, through the wire encoding.
    fn inquire(stored: Secret, succession: &Succession) -> (Answer, Finding) {
        let parties = Parties { asker: key(1), answerer: key(2) };
        let group = Invitation { secret: SECRET, name: "a".to_owned(), contacts: Vec::new() };
        let question = decode_questions(&encode_questions(&[parties.question(&group)])).unwrap();
        let answer = parties.answer(&question[0], &stored, succession, || Some(report()));
        let received = decode_answers(&encode_answers(&[answer])).unwrap().remove(0);
        (received.clone(), parties.conclude(&SECRET, received))
    }

    #[test]
    fn only_holders_of_the_secret_get_or_give_a_report() {
        let (answer, finding) = inquire(SECRET, &Succession::default());
        assert_eq!(finding, Finding::Copy { predecessors: Vec::new(), report: Some(report()) });
        // An answer replayed by a third node must not be accepted, or the asker would go on to send
        // that node the secret.
        let replayed = Parties { asker: key(1), answerer: key(3) }.conclude(&SECRET, answer);
        assert_eq!(replayed, Finding::NoCopy);
        let (answer, finding) = inquire(OTHER, &Succession::default());
        assert!(matches!(answer.0, Held::Other { .. }));
        assert_eq!(finding, Finding::NameConflict);
    }

    #[test]
    fn only_a_groups_own_tombstone_supersedes_it() {
        let after =
            |secret: Secret| Succession { predecessors: vec![secret.tombstone()], successor: None };
        assert_eq!(inquire(OTHER, &after(SECRET)).1, Finding::Successor);
        assert_eq!(inquire(OTHER, &after(Secret([9; 16]))).1, Finding::NameConflict);
        let superseded = Succession { predecessors: Vec::new(), successor: Some(key(4)) };
        assert_eq!(inquire(OTHER, &superseded).1, Finding::NoCopy);
    }

    proptest! {
        #[test]
        fn damaged_frames_cause_no_panic(at in 0_usize..400, byte: u8, cut in 0_usize..400) {
            let mut frame = encode_answers(&[inquire(SECRET, &Succession::default()).0]);
            let len = frame.len();
            frame[at % len] = byte;
            frame.truncate(cut);
            let _ = (decode_answers(&frame), decode_questions(&frame));
        }
    }
}
