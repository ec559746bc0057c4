//! Runs child processes, captures their output, and kills them when their test ends.

use std::ffi::OsStr;
use std::io::{self, PipeReader, Write};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Once;
use std::time::Duration;
use std::{env, fs};

pub(crate) use rustix::process::Signal;
use rustix::process::{Pid, kill_process};
use tempfile::NamedTempFile;

use super::waiting::{TIMEOUT, eventually, until};
use super::{slots, timeouts};

/// The deadline for a command to finish, or to print an expected text.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_secs(50);

/// Returns a `causet` command that has the test's [`timeouts`], and inherits neither environment
/// variables nor standard input. The variable `CAUSET_TEST_BINARY` replaces the program with
/// another build.
pub(crate) fn causet(arguments: &[&str]) -> Command {
    let built = || env!("CARGO_BIN_EXE_causet").into();
    let program = env::var_os("CAUSET_TEST_BINARY").unwrap_or_else(built);
    causet_at(&program, arguments)
}

/// Like [`causet`], for the build at the path `program`.
pub(crate) fn causet_at(program: &OsStr, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null());
    command.env_clear().env("RUST_BACKTRACE", "1");
    command.envs(timeouts::variables().iter().copied());
    command.envs(std::env::vars_os().filter(|(name, _)| name == "CAUSET_TEST_MUTANT"));
    command
}

/// Returns a command that runs `command` through `launcher`, a program with arguments such as
/// `nice -n 5`. `command` must come from [`causet`]. An empty launcher changes nothing.
pub(crate) fn launched_by(launcher: &[String], command: Command) -> Command {
    let Some((program, arguments)) = launcher.split_first() else {
        return command;
    };
    let mut outer = Command::new(program);
    let variables = command.get_envs();
    outer.env_clear().stdin(Stdio::null()).args(arguments);
    outer.envs(variables.filter_map(|(name, value)| Some((name, value?))));
    outer.arg(command.get_program()).args(command.get_args());
    outer
}

/// Runs `command` until it exits.
#[track_caller]
pub(crate) fn run(command: Command) -> Finished {
    Process::spawn(command).finish()
}

/// Runs `command` with `input` as its standard input, until it exits.
#[track_caller]
pub(crate) fn run_with_input(mut command: Command, input: &str) -> Finished {
    command.stdin(Stdio::piped());
    let mut process = Process::spawn(command);
    let mut stdin = process.child.stdin.take().expect("stdin is piped");
    stdin.write_all(input.as_bytes()).expect("input is read");
    drop(stdin);
    process.finish()
}

/// Sends a signal to a process that the calling test started, directly or through a child. After
/// SIGSTOP, it waits until all threads have stopped, because they may still serve until then.
#[track_caller]
pub(crate) fn send_signal(pid: u32, signal: Signal) {
    let target = Pid::from_raw(pid.try_into().unwrap()).expect("a process ID is not 0");
    kill_process(target, signal).expect("the process exists");
    if signal == Signal::STOP {
        until(TIMEOUT, "the process has stopped", || {
            !has_active_thread(pid)
        });
    }
}

/// True if the process exists and is not a zombie. Needs Linux's `/proc`.
pub(crate) fn is_running(pid: u32) -> bool {
    let state = scheduler_state(Path::new(&format!("/proc/{pid}")));
    state.is_some_and(|state| !matches!(state, 'Z' | 'X'))
}

/// True if a thread of the process is running or sleeping. False without Linux's `/proc`.
fn has_active_thread(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten();
    let mut states = threads
        .flatten()
        .filter_map(|it| scheduler_state(&it.path()));
    states.any(|state| matches!(state, 'R' | 'S'))
}

/// Returns the letter for the state of the process or thread that has this directory in `/proc`.
fn scheduler_state(directory: &Path) -> Option<char> {
    let stat = fs::read_to_string(directory.join("stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

/// A child process. Dropping it kills the process, and prints its standard error if the test
/// failed.
///
/// The output goes to temporary files, so the process never blocks on a full pipe.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    description: String,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    #[track_caller]
    pub(crate) fn spawn(command: Command) -> Self {
        Self::spawn_with(command, None)
    }

    /// Like [`Process::spawn`], but the standard output goes to the returned pipe.
    #[track_caller]
    pub(crate) fn spawn_piped(command: Command) -> (Self, PipeReader) {
        let (reader, writer) = io::pipe().expect("a pipe");
        (Self::spawn_with(command, Some(writer.into())), reader)
    }

    #[track_caller]
    fn spawn_with(mut command: Command, pipe: Option<Stdio>) -> Self {
        slots::LIGHT.take_slot();
        raise_descriptor_limit();
        let new_file = || NamedTempFile::new_in(env!("CARGO_TARGET_TMPDIR")).expect("a file");
        let stdout = new_file();
        let stderr = new_file();
        command.stdout(pipe.unwrap_or_else(|| stdout.reopen().unwrap().into()));
        command.stderr(stderr.reopen().unwrap());
        Self {
            child: command.spawn().expect("the program starts"),
            description: format!("{command:?}"),
            stdout,
            stderr,
        }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    #[track_caller]
    pub(crate) fn signal(&self, signal: Signal) {
        send_signal(self.pid(), signal);
    }

    /// Sends SIGKILL and waits for the exit.
    pub(crate) fn kill(&mut self) {
        self.child.kill().expect("a child can be killed");
        self.child.wait().expect("a killed child exits");
    }

    /// Closes the standard input of the process. The caller must have configured it as a pipe.
    pub(crate) fn close_stdin(&mut self) {
        drop(self.child.stdin.take().expect("stdin is piped"));
    }

    /// Returns the standard output so far.
    pub(crate) fn stdout(&self) -> String {
        read(&self.stdout)
    }

    /// Returns the standard error so far.
    pub(crate) fn stderr(&self) -> String {
        read(&self.stderr)
    }

    /// Waits for a complete line of standard output that contains `text`, and returns it.
    #[track_caller]
    pub(crate) fn await_stdout_line(&self, text: &str) -> String {
        await_line(&self.stdout, text)
    }

    /// Waits for a complete line of standard error that contains `text`, and returns it.
    #[track_caller]
    pub(crate) fn await_stderr_line(&self, text: &str) -> String {
        await_line(&self.stderr, text)
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child can be waited for")
    }

    #[track_caller]
    pub(crate) fn await_exit(&mut self, timeout: Duration) -> ExitStatus {
        eventually(timeout, "the process exits", || {
            self.exit_status().ok_or("still running")
        })
    }

    /// Waits for the exit and returns the output.
    #[track_caller]
    pub(crate) fn finish(self) -> Finished {
        self.finish_within(COMMAND_TIMEOUT)
    }

    /// Like [`Process::finish`], with another deadline.
    #[track_caller]
    pub(crate) fn finish_within(mut self, timeout: Duration) -> Finished {
        let code = self.await_exit(timeout).code();
        let text = |file| fs::read_to_string(file).expect("output in UTF-8");
        Finished {
            code,
            stdout: text(&self.stdout),
            stderr: text(&self.stderr),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- stderr of {}\n{}---", self.description, self.stderr());
        }
    }
}

/// The exit code and output of a process.
#[derive(Debug, Clone)]
pub(crate) struct Finished {
    /// `None` if a signal killed the process.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Finished {
    /// Asserts the exit code.
    #[track_caller]
    pub(crate) fn expect_code(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{}{}", self.stdout, self.stderr);
        self
    }

    pub(crate) fn last_stderr_line(&self) -> &str {
        self.stderr.lines().last().unwrap_or_default()
    }

    /// Returns the number that precedes `words` in the standard output, as in "12 refused".
    #[track_caller]
    pub(crate) fn number_before(&self, words: &str) -> u64 {
        let text = &self.stdout;
        let words = format!(" {words}");
        let before = text.split_once(&words).map(|(before, _)| before);
        let before = before.unwrap_or_else(|| panic!("no{words} in\n{text}"));
        let start = before.trim_end_matches(|c: char| c.is_ascii_digit()).len();
        let number = before[start..].parse();
        number.unwrap_or_else(|_| panic!("no number before{words} in\n{text}"))
    }
}

/// Reads an output file of a running process. The file may end in the middle of a UTF-8 character.
fn read(file: &NamedTempFile) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

#[track_caller]
fn await_line(file: &NamedTempFile, text: &str) -> String {
    eventually(COMMAND_TIMEOUT, &format!("{text:?} is printed"), || {
        let output = read(file);
        let mut lines = output.split_inclusive('\n');
        let line = lines.find_map(|line| line.strip_suffix('\n').filter(|it| it.contains(text)));
        line.map(str::to_owned).ok_or(output)
    })
}

/// Raises this process's limit on open files, which all tests share. The usual soft limit of 256 or
/// 1,024 is too low for the tests that open hundreds of connections.
fn raise_descriptor_limit() {
    static RAISE: Once = Once::new();
    RAISE.call_once(|| {
        rlimit::increase_nofile_limit(16_384).expect("the limit of open files");
    });
}
