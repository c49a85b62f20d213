//! The calls to Windows that the standard library lacks.
//!
//! The crates that wrap job objects either hide tokio's `Child`, or can't resume a process.

#![expect(unsafe_code, reason = "these are calls to the operating system")]

use std::{
    io,
    os::windows::io::{AsRawHandle as _, FromRawHandle as _, OwnedHandle},
    ptr,
};

use tokio::process::Child;
use windows_sys::{
    Win32::{
        Foundation::{HANDLE, HANDLE_FLAG_INHERIT, NTSTATUS, SetHandleInformation},
        System::{
            Console::{CTRL_BREAK_EVENT, GenerateConsoleCtrlEvent},
            JobObjects::{
                AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE,
                JOBOBJECT_BASIC_ACCOUNTING_INFORMATION, JOBOBJECT_EXTENDED_LIMIT_INFORMATION,
                JobObjectBasicAccountingInformation, JobObjectExtendedLimitInformation,
                QueryInformationJobObject, SetInformationJobObject, TerminateJobObject,
            },
        },
    },
    core::BOOL,
};

// Win32 suspends only single threads. These two have been in ntdll since Windows XP.
#[link(name = "ntdll", kind = "raw-dylib")]
unsafe extern "system" {
    fn NtSuspendProcess(process: HANDLE) -> NTSTATUS;
    fn NtResumeProcess(process: HANDLE) -> NTSTATUS;
}

fn check(succeeded: BOOL) -> io::Result<()> {
    if succeeded == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn exited() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the program has already exited")
}

/// A set of processes, to which their children belong too.
#[derive(Debug)]
pub(super) struct Job(OwnedHandle);

impl Job {
    pub(super) fn new() -> io::Result<Self> {
        // SAFETY: The attributes and the name are optional.
        let handle = unsafe { CreateJobObjectW(ptr::null(), ptr::null()) };
        check((!handle.is_null()).into())?;
        // SAFETY: The handle is new and open, and has no other owner.
        Ok(Self(unsafe { OwnedHandle::from_raw_handle(handle) }))
    }

    pub(super) fn set_kill_on_close(&self, kills: bool) -> io::Result<()> {
        let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
        if kills {
            limits.BasicLimitInformation.LimitFlags = JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE;
        }
        // SAFETY: The handle is open. The pointer and the size are those of the class's structure.
        check(unsafe {
            SetInformationJobObject(
                self.0.as_raw_handle(),
                JobObjectExtendedLimitInformation,
                (&raw const limits).cast(),
                size_of_val(&limits) as u32,
            )
        })
    }

    pub(super) fn add(&self, child: &Child) -> io::Result<()> {
        let process = child.raw_handle().ok_or_else(exited)?;
        // SAFETY: Both handles stay open while their owners are borrowed.
        check(unsafe { AssignProcessToJobObject(self.0.as_raw_handle(), process) })
    }

    pub(super) fn kill(&self) -> io::Result<()> {
        // SAFETY: The handle is open.
        check(unsafe { TerminateJobObject(self.0.as_raw_handle(), 1) })
    }

    /// Returns the number of processes that haven't exited.
    pub(super) fn processes(&self) -> io::Result<u32> {
        let mut counts = JOBOBJECT_BASIC_ACCOUNTING_INFORMATION::default();
        // SAFETY: The handle is open. The pointer and the size are those of the class's structure.
        check(unsafe {
            QueryInformationJobObject(
                self.0.as_raw_handle(),
                JobObjectBasicAccountingInformation,
                (&raw mut counts).cast(),
                size_of_val(&counts) as u32,
                ptr::null_mut(),
            )
        })?;
        Ok(counts.ActiveProcesses)
    }
}

/// Adds one suspension to all threads of a process, or removes one.
pub(super) fn set_paused(child: &Child, is_paused: bool) -> io::Result<()> {
    let process = child.raw_handle().ok_or_else(exited)?;
    let change = if is_paused { NtSuspendProcess } else { NtResumeProcess };
    // SAFETY: The handle stays open while its owner is borrowed.
    match unsafe { change(process) } {
        0.. => Ok(()),
        status => Err(io::Error::other(format!("can't suspend or resume: NTSTATUS {status:#x}"))),
    }
}

/// Sends Ctrl-Break to the group that a child leads. It must share this process's console.
pub(super) fn send_break(leader: &Child) -> io::Result<()> {
    let group = leader.id().ok_or_else(exited)?;
    // SAFETY: The call takes only numbers.
    check(unsafe { GenerateConsoleCtrlEvent(CTRL_BREAK_EVENT, group) })
}

/// Keeps stdin, stdout and stderr from children. `Stdio::inherit` still works: it passes copies.
pub(super) fn stop_inheriting_standard_handles() {
    let handles =
        [io::stdin().as_raw_handle(), io::stdout().as_raw_handle(), io::stderr().as_raw_handle()];
    for handle in handles {
        // SAFETY: The call only changes a flag, and fails for a handle that is missing.
        unsafe { SetHandleInformation(handle, HANDLE_FLAG_INHERIT, 0) };
    }
}
