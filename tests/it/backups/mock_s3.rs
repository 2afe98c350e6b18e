//! One bucket in memory, on loopback. A rule gives it the habits of a service, or answers for credentials.

use std::collections::{BTreeMap, HashMap};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;

use super::Lab;

pub struct Request {
    pub method: String,
    /// With its query.
    pub target: String,
    pub headers: HashMap<String, String>,
    body: Vec<u8>,
}

/// It may change the request, or give a status and a body.
pub type Rule = fn(&mut Request) -> Option<(u16, String)>;

pub struct Bucket {
    pub url: String,
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The method and the target of each.
    pub requests: Vec<String>,
    pub rule: Rule,
}

pub fn error(status: u16, code: &str) -> Option<(u16, String)> {
    Some((
        status,
        format!("<Error><Code>{code}</Code><Message>so says the server</Message></Error>"),
    ))
}

/// Makes it the store of the lab.
pub fn serve(lab: &mut Lab, rule: Rule) -> Arc<Mutex<Bucket>> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    lab.store = "s3://bucket";
    lab.variables = vec![
        ("AWS_ENDPOINT_URL", url.clone()),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", url.clone()),
        ("AWS_ACCESS_KEY_ID", "id".into()),
        ("AWS_SECRET_ACCESS_KEY", "secret".into()),
    ];
    let bucket =
        Arc::new(Mutex::new(Bucket { url, objects: BTreeMap::new(), requests: Vec::new(), rule }));
    let shared = bucket.clone();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let Some(request) = read(&socket) else { continue };
            let (status, headers, body) = shared.lock().respond(request);
            let head = format!(
                "HTTP/1.1 {status} X\r\n{headers}connection: close\r\ncontent-length: {}\r\n\r\n",
                body.len()
            );
            let _killed = socket.write_all(&[head.into_bytes(), body].concat());
        }
    });
    bucket
}

fn read(socket: &TcpStream) -> Option<Request> {
    let mut input = BufReader::new(socket);
    let lines: Vec<String> =
        input.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let mut words = lines.first()?.split(' ').map(str::to_owned);
    let headers: HashMap<_, _> = lines
        .iter()
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let mut body =
        vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    input.read_exact(&mut body).ok()?;
    Some(Request { method: words.next()?, target: words.next()?, headers, body })
}

impl Bucket {
    fn respond(&mut self, mut request: Request) -> (u16, String, Vec<u8>) {
        let plain = |response: Option<(u16, String)>| {
            response.map(|(status, body)| (status, String::new(), body.into_bytes())).unwrap()
        };
        self.requests.push(format!("{} {}", request.method, request.target));
        if let response @ Some(_) = (self.rule)(&mut request) {
            return plain(response);
        }
        let (name, query) =
            request.target.trim_start_matches("/bucket/").split_once('?').unwrap_or_default();
        let old = self.objects.get(name);
        let etag = old.map_or(0, |bytes| etcd_log::crc32c::crc32c(bytes)).to_string();
        let is_unexpected = request.headers.contains_key("if-none-match") && old.is_some()
            || request
                .headers
                .get("if-match")
                .is_some_and(|wanted| wanted.trim_matches('"') != etag);
        match (request.method.as_str(), old) {
            ("GET", _) if name.is_empty() => return plain(Some((200, self.list(query)))),
            ("GET", None) => return plain(error(404, "NoSuchKey")),
            ("GET", Some(bytes)) => {
                let range = request
                    .headers
                    .get("range")
                    .and_then(|range| range["bytes=".len()..].split_once('-'));
                let (first, last) = range.map_or((0, usize::MAX), |(first, last)| {
                    (first.parse().unwrap(), last.parse().unwrap())
                });
                let last = last.min(bytes.len() - 1);
                return (
                    206,
                    format!(
                        "etag: \"{etag}\"\r\ncontent-range: bytes {first}-{last}/{}\r\n",
                        bytes.len()
                    ),
                    bytes[first..=last].to_vec(),
                );
            }
            ("PUT", _) if is_unexpected => return plain(error(412, "PreconditionFailed")),
            ("PUT", _) => self.objects.insert(name.to_owned(), request.body),
            _ => self.objects.remove(name),
        };
        (200, String::new(), Vec::new())
    }

    fn list(&self, query: &str) -> String {
        let first: usize = query
            .split('&')
            .find_map(|pair| pair.strip_prefix("continuation-token=")?.parse().ok())
            .unwrap_or(0);
        let mut xml =
            r#"<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#.to_owned();
        for (name, bytes) in self.objects.iter().skip(first).take(1000) {
            xml += &format!(
                "<Contents><Key>{name}</Key><LastModified>2026-01-01T00:00:00Z</LastModified><ETag>x</ETag><Size>{}</Size></Contents>",
                bytes.len()
            );
        }
        if first + 1000 < self.objects.len() {
            xml += &format!("<NextContinuationToken>{}</NextContinuationToken>", first + 1000);
        }
        xml + "</ListBucketResult>"
    }
}
