//! The client's side of one HTTP/2 connection, with no more than gRPC calls need. Pure.
//!
//! Invariant: it sends no more data than the server's windows allow, and a call's messages in order.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::task::{Poll, Waker};

use bytes::{Buf, BufMut as _, Bytes, BytesMut};
use foldhash::HashMap;
use tonic::{Code, Status};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD: usize = 9;
/// The prefix of a gRPC message: a flag for compression, and the length.
const PREFIX: usize = 5;
const FRAME_MAX: usize = 16 << 10;
/// A window before any setting, and the one that this side grants.
const FIRST_WINDOW: i64 = 65_535;
const WINDOW: u32 = 16 << 20;
/// The index of the newest field in HPACK's dynamic table.
const NEWEST_FIELD: usize = 62;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
/// Padding and priority, which no gRPC server sends.
const UNUSUAL: u8 = 0x28;
const INITIAL_WINDOW_SIZE: u16 = 4;
const CANCEL: u32 = 8;

/// The state of a connection.
pub struct Session {
    /// Bytes to write to the socket.
    pub out: BytesMut,
    authority: String,
    /// The server's HPACK table, oldest first: its paths, and an empty text for each other field.
    paths: Vec<&'static str>,
    decoder: loona_hpack::Decoder<'static>,
    calls: HashMap<u32, Call>,
    next_id: u32,
    /// Calls whose data waits for a window.
    blocked: VecDeque<u32>,
    window: i64,
    window_of_new_calls: i64,
    /// Bytes that were received since the last update of this side's window.
    received: u32,
    ended: Option<Status>,
}

#[derive(Default)]
struct Call {
    unsent: BytesMut,
    /// Whether the request ends with the unsent bytes.
    is_last: bool,
    window: i64,
    unread: BytesMut,
    received: u32,
    status: Option<Status>,
    waker: Option<Waker>,
}

impl Call {
    fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    /// The length of the first message with its prefix, if it is complete.
    fn whole(&self) -> Option<usize> {
        let [_, length @ ..] = *self.unread.first_chunk::<PREFIX>()?;
        Some(PREFIX + u32::from_be_bytes(length) as usize).filter(|it| *it <= self.unread.len())
    }

    /// Writes as much of `data` as its own window and the connection's allow.
    fn write(&mut self, id: u32, data: &mut impl Buf, window: &mut i64, out: &mut BytesMut) {
        loop {
            let room = usize::try_from(self.window.min(*window)).unwrap_or(0);
            let length = data.remaining().min(FRAME_MAX).min(room);
            if length == 0 {
                return;
            }
            let flags = if self.is_last && length == data.remaining() { END_STREAM } else { 0 };
            head(out, DATA, flags, id, length);
            out.put(data.take(length));
            *window -= length as i64;
            self.window -= length as i64;
        }
    }
}

fn head(out: &mut BytesMut, kind: u8, flags: u8, id: u32, length: usize) {
    out.put_u32((length as u32) << 8 | u32::from(kind));
    out.put_u8(flags);
    out.put_u32(id);
}

fn frame(out: &mut BytesMut, kind: u8, flags: u8, id: u32, payload: &[u8]) {
    head(out, kind, flags, id, payload.len());
    out.extend_from_slice(payload);
}

/// A field that enters the table. Names and values are shorter than 127 bytes.
fn new_field(block: &mut Vec<u8>, name: &str, value: &str) {
    block.push(0x40);
    for text in [name, value] {
        block.push(text.len() as u8);
        block.extend_from_slice(text.as_bytes());
    }
}

/// Counts received bytes, and renews the window when half of it is used.
fn renew(out: &mut BytesMut, id: u32, received: &mut u32, more: usize) {
    *received += more as u32;
    if *received >= WINDOW / 2 {
        frame(out, WINDOW_UPDATE, 0, id, &std::mem::take(received).to_be_bytes());
    }
}

impl Session {
    /// A connection to the server with this host and port.
    pub fn new(authority: &str) -> Self {
        let mut out = BytesMut::from(PREFACE);
        let setting = [&INITIAL_WINDOW_SIZE.to_be_bytes()[..], &WINDOW.to_be_bytes()].concat();
        frame(&mut out, SETTINGS, 0, 0, &setting);
        frame(&mut out, WINDOW_UPDATE, 0, 0, &WINDOW.to_be_bytes());
        Self {
            out,
            authority: authority.to_owned(),
            paths: Vec::new(),
            decoder: loona_hpack::Decoder::new(),
            calls: HashMap::default(),
            next_id: 1,
            blocked: VecDeque::new(),
            window: FIRST_WINDOW,
            window_of_new_calls: FIRST_WINDOW,
            received: 0,
            ended: None,
        }
    }

    /// Begins a call, and returns its id.
    pub fn open(&mut self, path: &'static str) -> Result<u32, Status> {
        if let Some(status) = &self.ended {
            return Err(status.clone());
        }
        let id = self.next_id;
        self.next_id += 2;
        let block = self.header_block(path);
        frame(&mut self.out, HEADERS, END_HEADERS, id, &block);
        self.calls.insert(id, Call { window: self.window_of_new_calls, ..Call::default() });
        Ok(id)
    }

    /// As other clients do, it spells each field out once, and then refers to it.
    fn header_block(&mut self, path: &'static str) -> Vec<u8> {
        // POST and http.
        let mut block = vec![0x83, 0x86];
        if self.paths.is_empty() {
            new_field(&mut block, ":authority", &self.authority);
            new_field(&mut block, ":path", path);
            new_field(&mut block, "content-type", "application/grpc");
            new_field(&mut block, "te", "trailers");
            self.paths = vec!["", path, "", ""];
            return block;
        }
        let known = |paths: &[&str], at: usize| 0x80 | (NEWEST_FIELD + paths.len() - 1 - at) as u8;
        match self.paths.iter().position(|it| *it == path) {
            Some(at) => block.push(known(&self.paths, at)),
            None => {
                new_field(&mut block, ":path", path);
                self.paths.push(path);
            }
        }
        block.extend([0, 2, 3].map(|at| known(&self.paths, at)));
        block
    }

    /// Sends a message of a call; with `is_last` its request ends.
    pub fn send(&mut self, id: u32, message: &[u8], is_last: bool) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let mut prefix = [0; PREFIX];
        prefix[1..].copy_from_slice(&(message.len() as u32).to_be_bytes());
        let mut data = prefix.chain(message);
        call.is_last = is_last;
        if call.unsent.is_empty() {
            call.write(id, &mut data, &mut self.window, &mut self.out);
            self.blocked.extend(data.has_remaining().then_some(id));
        }
        call.unsent.put(data);
    }

    /// Goes on with a call that was blocked.
    fn send_data(&mut self, id: u32) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let mut unsent = std::mem::take(&mut call.unsent);
        call.write(id, &mut unsent, &mut self.window, &mut self.out);
        self.blocked.extend(unsent.has_remaining().then_some(id));
        call.unsent = unsent;
    }

    /// The next message of a call, or `None` at its successful end. The answer to a request that has
    /// ended comes with its status.
    pub fn message(&mut self, id: u32, waker: &Waker) -> Poll<Result<Option<Bytes>, Status>> {
        let Some(call) = self.calls.get_mut(&id) else { return Poll::Ready(Ok(None)) };
        let is_failed = call.status.as_ref().is_some_and(|it| it.code() != Code::Ok);
        let may_take = !call.is_last || (call.status.is_some() && !is_failed);
        if let Some(length) = call.whole().filter(|_| may_take) {
            call.unread.advance(PREFIX);
            return Poll::Ready(Ok(Some(call.unread.split_to(length - PREFIX).freeze())));
        }
        match &call.status {
            Some(status) => Poll::Ready(if is_failed { Err(status.clone()) } else { Ok(None) }),
            None => {
                call.waker = Some(waker.clone());
                Poll::Pending
            }
        }
    }

    /// Forgets a call, and cancels it if it is open.
    pub fn close(&mut self, id: u32) {
        if self.calls.remove(&id).is_some_and(|call| call.status.is_none()) {
            frame(&mut self.out, RST_STREAM, 0, id, &CANCEL.to_be_bytes());
        }
    }

    /// Ends the connection and all its calls.
    pub fn end(&mut self, status: Status) {
        for call in self.calls.values_mut() {
            call.status.get_or_insert_with(|| status.clone());
            call.wake();
        }
        self.ended.get_or_insert(status);
    }

    /// Takes the complete frames from `input`.
    pub fn receive(&mut self, input: &mut BytesMut) -> Result<(), Status> {
        while let Some(mut head) = input.first_chunk::<HEAD>().map(|it| &it[..]) {
            let (length, kind) = (head.get_uint(3) as usize, head.get_u8());
            let (flags, id) = (head.get_u8(), head.get_u32());
            let Some(payload) = input.get(HEAD..HEAD + length) else { break };
            let unusual = || Status::internal("the server has sent a frame that is not understood");
            self.take_frame(kind, flags, id, payload).ok_or_else(unusual)?;
            input.advance(HEAD + length);
        }
        for _ in 0..self.blocked.len() {
            match self.blocked.pop_front_if(|_| self.window > 0) {
                Some(id) => self.send_data(id),
                None => break,
            }
        }
        Ok(())
    }

    fn take_frame(&mut self, kind: u8, flags: u8, id: u32, mut payload: &[u8]) -> Option<()> {
        match kind {
            DATA | HEADERS if flags & UNUSUAL != 0 => return None,
            DATA => self.take_data(id, payload),
            HEADERS if flags & END_HEADERS == 0 => return None,
            HEADERS => self.take_headers(id, payload, flags & END_STREAM != 0)?,
            RST_STREAM => self.conclude(id, Status::cancelled("the server has reset the call")),
            SETTINGS if flags & ACK == 0 => self.take_settings(payload)?,
            PING if flags & ACK == 0 => frame(&mut self.out, PING, ACK, 0, payload),
            GO_AWAY => {
                self.ended = Some(Status::unavailable("the server is closing the connection"))
            }
            WINDOW_UPDATE => {
                let more = i64::from(payload.try_get_u32().ok()?);
                match self.calls.get_mut(&id) {
                    Some(call) => call.window += more,
                    None if id == 0 => self.window += more,
                    None => {}
                }
            }
            _ => {}
        }
        Some(())
    }

    fn take_data(&mut self, id: u32, data: &[u8]) {
        renew(&mut self.out, 0, &mut self.received, data.len());
        let Some(call) = self.calls.get_mut(&id) else { return };
        renew(&mut self.out, id, &mut call.received, data.len());
        if let Some([_, length @ ..]) =
            data.first_chunk::<PREFIX>().filter(|_| call.unread.is_empty())
        {
            call.unread.reserve(PREFIX + u32::from_be_bytes(*length).min(WINDOW) as usize);
        }
        call.unread.extend_from_slice(data);
        if !call.is_last && call.whole().is_some() {
            call.wake();
        }
    }

    fn take_headers(&mut self, id: u32, block: &[u8], is_end: bool) -> Option<()> {
        let (mut code, mut text) = (Code::Unknown, String::new());
        let field = |name: Cow<'_, [u8]>, value: Cow<'_, [u8]>| match &*name {
            b"grpc-status" => code = Code::from_bytes(&value),
            b"grpc-message" => text = String::from_utf8_lossy(&value).replace("%20", " "),
            _ => {}
        };
        self.decoder.decode_with_cb(block, field).ok()?;
        if is_end {
            self.conclude(id, Status::new(code, text));
        }
        Some(())
    }

    fn conclude(&mut self, id: u32, status: Status) {
        if let Some(call) = self.calls.get_mut(&id) {
            call.status.get_or_insert(status);
            call.wake();
        }
    }

    fn take_settings(&mut self, mut settings: &[u8]) -> Option<()> {
        while !settings.is_empty() {
            let (name, value) = (settings.try_get_u16().ok()?, settings.try_get_u32().ok()?);
            if name == INITIAL_WINDOW_SIZE {
                let more = i64::from(value) - self.window_of_new_calls;
                self.window_of_new_calls += more;
                self.calls.values_mut().for_each(|call| call.window += more);
            }
        }
        frame(&mut self.out, SETTINGS, ACK, 0, &[]);
        Some(())
    }
}
