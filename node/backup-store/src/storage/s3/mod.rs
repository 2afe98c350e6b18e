//! Requests to S3.
//!
//! Invariant: every upload has a checksum, which buckets with Object Lock require.

mod address;
mod credentials;
mod http;
mod lock;
mod profiles;
mod rejection;

pub use lock::Locking;
pub use rejection::Rejection;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use md5::{Digest as _, Md5};
use rusty_s3::actions::{CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Bucket, Credentials, S3Action};
use ureq::http::{Request, Response, request::Builder};

use crate::{Error, Result};

type Publish<'a> = &'a dyn Fn(Header<'_>) -> Result<()>;
type Header<'a> = Option<(&'a str, &'a str)>;

const PART_BYTES: u64 = 8 << 20;
const ATTEMPTS: u32 = 3;
const SIGNATURE_VALID: Duration = Duration::from_secs(900);
const RESPONSE_WITHIN: Duration = Duration::from_secs(30);
const PART_WITHIN: Duration = Duration::from_secs(120);

#[derive(Clone)]
pub struct S3 {
    agent: ureq::Agent,
    bucket: Bucket,
    credentials: Arc<credentials::Credentials>,
    prefix: String,
}

fn header(response: &Response<Vec<u8>>, name: &str) -> String {
    response.headers().get(name).and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned()
}

fn signed<'a, A: S3Action<'a>>(action: A) -> Builder {
    Request::builder().method(A::METHOD.to_str()).uri(action.sign(SIGNATURE_VALID).as_str())
}

fn with_checksum<'a>(mut action: impl S3Action<'a>, body: &[u8]) -> Builder {
    let checksum = base64::engine::general_purpose::STANDARD.encode(Md5::digest(body));
    action.headers_mut().insert("content-md5", checksum.clone());
    signed(action).header("content-md5", checksum)
}

impl S3 {
    /// `place` is `BUCKET/PREFIX`.
    pub fn new(place: &str) -> Result<Self> {
        let refused = |text: &str| Error::Refused(text.to_owned());
        let parts: Vec<&str> = place.split('/').filter(|it| !it.is_empty()).collect();
        let is_name =
            |name: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it));
        let (name, prefix) = (parts.split_first())
            .filter(|(name, _)| is_name(name) && !parts.contains(&"..") && !parts.contains(&"."))
            .ok_or_else(|| refused("write the place as s3://BUCKET/PREFIX"))?;
        let profiles = address::read_profiles()?;
        let bucket = address::bucket(name, &profiles)?;
        let ca_bundle = profiles.setting(&["AWS_CA_BUNDLE"], "ca_bundle");
        let is_plain = bucket.base_url().scheme() == "http";
        let agent = match http::agent(ca_bundle) {
            Err(_) if is_plain => http::agent(None)?,
            Err(_) if address::is_endpoint_in_variable() => {
                http::agent(http::variable(&["AWS_CA_BUNDLE"]))?
            }
            agent => agent?,
        };
        let credentials = credentials::Credentials::new(&agent)?;
        Ok(Self {
            agent,
            bucket,
            credentials: Arc::new(credentials),
            prefix: prefix.iter().map(|it| format!("{it}/")).collect(),
        })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Without a password that the URL may have.
    fn endpoint(&self) -> String {
        let url = self.bucket.base_url();
        url.origin().ascii_serialization() + url.path()
    }

    fn failed(&self, cause: impl ToString) -> Error {
        Error::io("use S3 at", self.endpoint())(io::Error::other(cause.to_string()))
    }

    /// `sign` makes the request anew for each attempt, because the credentials may have been renewed.
    fn send(
        &self,
        name: &str,
        extra: Header<'_>,
        body: &[u8],
        sign: &dyn Fn(Option<&Credentials>) -> Builder,
    ) -> Result<Response<Vec<u8>>> {
        let limit = if super::is_store_file(name) || name.contains(".db") {
            PART_WITHIN
        } else {
            RESPONSE_WITHIN
        };
        let mut attempts = 0;
        loop {
            std::thread::sleep(Duration::from_millis(300) * attempts);
            attempts += 1;
            let credentials = self.credentials.get()?;
            let mut request = sign(Some(&credentials));
            if let Some((header, value)) = extra {
                request = request.header(header, value);
            }
            let request = request.body(body.to_vec()).map_err(|error| self.failed(error))?;
            let rejection = match http::exchange(&self.agent, request, limit) {
                Ok(response) if response.status().is_success() => return Ok(response),
                Ok(response) => Rejection::new(&self.endpoint(), &response, credentials.token()),
                Err(_) if attempts < ATTEMPTS => continue,
                Err(error) => return Err(self.failed(error)),
            };
            let is_renewable = (rejection.is_expired() || matches!(rejection.status, 401 | 403))
                && self.credentials.forget();
            return Err(match (rejection.status, rejection.code.as_str()) {
                _ if is_renewable && attempts == 1 => continue,
                (408 | 429 | 500 | 502.., _) | (_, "RequestTimeout") if attempts < ATTEMPTS => {
                    continue;
                }
                (404, "NoSuchKey") => Error::Missing(name.to_owned()),
                (409 | 412, _) if extra.is_some() => Error::Locked,
                (416, _) => Error::of_file(name)(crate::format::Flaw::Truncated),
                _ if rejection.is_expired() && !is_renewable => Error::Credentials(format!(
                    "cannot use S3 at {rejection}, and those of AWS_ACCESS_KEY_ID cannot be renewed"
                )),
                _ => Error::S3(Box::new(rejection)),
            });
        }
    }

    pub fn list(&self) -> Result<BTreeMap<String, u64>> {
        let (mut files, mut token) = (BTreeMap::new(), None::<String>);
        loop {
            let response = self.send("the list of files", None, &[], &|user| {
                let mut action = self.bucket.list_objects_v2(user);
                action.with_prefix(&self.prefix);
                action.with_delimiter("/");
                if let Some(token) = &token {
                    action.with_continuation_token(token);
                }
                signed(action)
            })?;
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(response.body()))
                .map_err(|it| self.failed(it))?;
            files.extend(
                page.contents
                    .iter()
                    .filter_map(|it| Some((it.key.rsplit('/').next()?.to_owned(), it.size?))),
            );
            match page.next_continuation_token.filter(|it| !it.is_empty()) {
                None => return Ok(files),
                next if next == token => return Err(self.failed("the list of files does not end")),
                next => token = next,
            }
        }
    }

    fn fetch(&self, name: &str, extra: Header<'_>) -> Result<Response<Vec<u8>>> {
        self.send(name, extra, &[], &|user| signed(self.bucket.get_object(user, &self.key(name))))
    }

    /// A small file, and its ETag.
    pub fn get_small(&self, name: &str) -> Result<(String, Vec<u8>)> {
        self.fetch(name, None).map(|it| (header(&it, "etag"), it.into_body()))
    }

    fn get(&self, name: &str) -> Result<Ranges> {
        let mut ranges = Ranges {
            s3: self.clone(),
            name: name.to_owned(),
            part: io::Cursor::default(),
            offset: 0,
            size: 0,
        };
        // Many readers need only the index.
        ranges.load(128 << 10)?;
        Ok(ranges)
    }

    pub fn put_small(&self, name: &str, condition: Header<'_>, body: &[u8]) -> Result<()> {
        self.send(name, condition, body, &|user| {
            with_checksum(self.bucket.put_object(user, &self.key(name)), body)
        })
        .map(drop)
    }

    /// `publish` gets the request that makes the object appear, and sends it with a condition.
    fn put(
        &self,
        name: &str,
        contents: &mut dyn Read,
        bytes: u64,
        publish: &dyn Fn(Publish<'_>) -> Result<()>,
    ) -> Result<()> {
        let mut next_part = || {
            let mut part = Vec::new();
            contents
                .take(PART_BYTES)
                .read_to_end(&mut part)
                .map(|_| part)
                .map_err(Error::io("read", name))
        };
        if bytes <= PART_BYTES {
            let body = next_part()?;
            return publish(&|condition| self.put_small(name, condition, &body));
        }
        let (key, bucket) = (&self.key(name), &self.bucket);
        let created =
            self.send(name, None, &[], &|user| signed(bucket.create_multipart_upload(user, key)))?;
        let created =
            CreateMultipartUpload::parse_response(&String::from_utf8_lossy(created.body()))
                .map_err(|it| self.failed(it))?;
        let id = created.upload_id();
        let mut upload = || {
            let mut etags = Vec::new();
            for number in
                1..=u16::try_from(bytes.div_ceil(PART_BYTES)).map_err(|it| self.failed(it))?
            {
                let part = next_part()?;
                let response = self.send(name, None, &part, &|user| {
                    with_checksum(bucket.upload_part(user, key, number, id), &part)
                })?;
                etags.push(header(&response, "etag"));
            }
            let etags = || etags.iter().map(String::as_str);
            let body = bucket.complete_multipart_upload(None, key, id, etags()).body();
            publish(&|condition| {
                let response = self.send(name, condition, body.as_bytes(), &|user| {
                    signed(bucket.complete_multipart_upload(user, key, id, etags()))
                })?;
                // An error can come with the status 200.
                CompleteMultipartUploadResponse::parse(&String::from_utf8_lossy(response.body()))
                    .map(drop)
                    .map_err(|it| self.failed(it))
            })
        };
        upload().inspect_err(|_| {
            drop(self.send(name, None, &[], &|user| {
                signed(bucket.abort_multipart_upload(user, key, id))
            }))
        })
    }

    pub fn delete(&self, name: &str) -> Result<()> {
        match self
            .send(name, None, &[], &|user| signed(self.bucket.delete_object(user, &self.key(name))))
        {
            Err(Error::Missing(_)) => Ok(()),
            response => response.map(drop),
        }
    }
}

/// Reads an object in parts, each with its own timeout and retries.
#[derive(Clone)]
struct Ranges {
    s3: S3,
    name: String,
    part: io::Cursor<Vec<u8>>,
    offset: u64,
    size: u64,
}

impl Ranges {
    fn load(&mut self, bytes: u64) -> Result<()> {
        let range = format!("bytes={}-{}", self.offset, self.offset + bytes - 1);
        let response = self.s3.fetch(&self.name, Some(("range", &range)))?;
        self.size = header(&response, "content-range")
            .rsplit('/')
            .next()
            .and_then(|it| it.parse().ok())
            .unwrap_or(0);
        self.offset += response.body().len() as u64;
        self.part = io::Cursor::new(response.into_body());
        Ok(())
    }
}

impl Read for Ranges {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.position() == self.part.get_ref().len() as u64 && self.offset < self.size {
            self.load(PART_BYTES).map_err(io::Error::other)?;
        }
        self.part.read(buffer)
    }
}
