//! The program in a pseudo terminal.

use std::io::{Read, Write};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use portable_pty::{CommandBuilder, PtySize, native_pty_system};

/// Only a program that hangs reaches this limit.
/// It only ends a test that hangs. A plan may work for 20 s before its prompt.
const LIMIT: Duration = Duration::from_secs(120);

pub struct Terminal {
    screen: vt100::Parser,
    output: mpsc::Receiver<Vec<u8>>,
    keys: Box<dyn Write + Send>,
    child: Box<dyn portable_pty::Child + Send + Sync>,
    _master: Box<dyn portable_pty::MasterPty + Send>,
}

impl Terminal {
    /// The terminal UI with an address where no process listens.
    pub fn start(rows: u16, cols: u16, variables: &[(&str, &str)]) -> Self {
        Self::run(rows, cols, variables, &["connect", "--endpoints", "http://127.0.0.1:9"])
    }

    /// The terminal UI with write access to a cluster.
    pub fn connect(endpoints: &[String]) -> Self {
        let endpoints = endpoints.join(",");
        Self::run(36, 120, &[], &["connect", "--write", "--endpoints", &endpoints])
    }

    /// The program without arguments.
    pub fn home(variables: &[(&str, &str)]) -> Self {
        Self::run(36, 120, variables, &[])
    }

    /// The program with these arguments.
    pub fn run(rows: u16, cols: u16, variables: &[(&str, &str)], arguments: &[&str]) -> Self {
        let size = PtySize { rows, cols, pixel_width: 0, pixel_height: 0 };
        let pair = native_pty_system().openpty(size).expect("a pty");
        let mut command = CommandBuilder::new(env!("CARGO_BIN_EXE_etcd-tui"));
        command.args(arguments);
        command.env("TERM", "xterm-256color");
        for (name, value) in variables {
            command.env(name, value);
        }
        let child = pair.slave.spawn_command(command).expect("the program starts");
        drop(pair.slave);
        let mut reader = pair.master.try_clone_reader().expect("its output");
        let keys = pair.master.take_writer().expect("its input");
        let (sender, output) = mpsc::channel();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = reader.read(&mut buffer) {
                if sender.send(buffer[..count].to_vec()).is_err() {
                    return;
                }
            }
        });
        let screen = vt100::Parser::new(rows, cols, 0);
        Self { screen, output, keys, child, _master: pair.master }
    }

    /// Reads until the screen fulfils the condition.
    pub fn wait(&mut self, what: &str, wanted: impl Fn(&vt100::Screen) -> bool) {
        let begin = Instant::now();
        while !wanted(self.screen.screen()) {
            let left = LIMIT.checked_sub(begin.elapsed());
            let more = left.and_then(|left| self.output.recv_timeout(left).ok());
            match more {
                Some(bytes) => self.screen.process(&bytes),
                None => panic!("no {what} on the screen:\n{}", self.screen.screen().contents()),
            }
        }
    }

    pub fn shows(&mut self, text: &str) {
        self.wait(text, |screen| screen.contents().contains(text));
    }

    pub fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("the program reads");
    }

    /// Presses a key until the screen shows a text, because a question ignores keys for a moment
    /// after it appears.
    pub fn press_until(&mut self, keys: &str, text: &str) {
        let begin = Instant::now();
        while !self.screen.screen().contents().contains(text) {
            assert!(begin.elapsed() < LIMIT, "no {text}:\n{}", self.screen.screen().contents());
            self.press(keys);
            let asked = Instant::now();
            while asked.elapsed() < Duration::from_secs(1) {
                if let Ok(bytes) = self.output.recv_timeout(Duration::from_millis(100)) {
                    self.screen.process(&bytes);
                }
            }
        }
    }

    /// Returns the exit code, and asserts that the terminal is restored.
    pub fn ends(mut self) -> u32 {
        let begin = Instant::now();
        let status = loop {
            if let Some(status) = self.child.try_wait().expect("a child of ours") {
                break status;
            }
            let over = begin.elapsed() > LIMIT;
            if over {
                let _ = self.child.kill();
            }
            assert!(!over, "it goes on:\n{}", self.screen.screen().contents());
            // Reading prevents that the terminal's buffer fills up.
            if let Ok(bytes) = self.output.recv_timeout(Duration::from_millis(20)) {
                self.screen.process(&bytes);
            }
        };
        self.wait("restored terminal", |screen| {
            !screen.alternate_screen() && !screen.hide_cursor() && !screen.bracketed_paste()
        });
        status.exit_code()
    }

    pub fn signal(&self, signal: nix::sys::signal::Signal) {
        let pid = self.child.process_id().expect("a pid");
        let pid = nix::unistd::Pid::from_raw(i32::try_from(pid).expect("a small pid"));
        nix::sys::signal::kill(pid, signal).expect("it is there");
    }
}

impl Drop for Terminal {
    /// A failed test leaves no program behind.
    fn drop(&mut self) {
        if self.child.try_wait().is_ok_and(|status| status.is_none()) {
            let _ = self.child.kill();
        }
    }
}
