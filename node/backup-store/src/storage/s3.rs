//! Requests to S3.
//!
//! Invariant: credentials come only from the environment. No metadata service is contacted, no redirect is
//! followed, and no error contains a signed URL.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use rusty_s3::actions::{CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use ureq::http::{Request, Response};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::{Error, Result};

const PART_BYTES: u64 = 8 << 20;
const ATTEMPTS: u32 = 3;
const SIGNATURE_VALID: Duration = Duration::from_secs(900);
const RESPONSE_WITHIN: Duration = Duration::from_secs(30);
const PART_WITHIN: Duration = Duration::from_secs(120);

#[derive(Clone)]
pub struct S3 {
    agent: ureq::Agent,
    bucket: Bucket,
    credentials: Credentials,
    prefix: String,
}

fn variable(names: &[&str]) -> Option<String> {
    names.iter().find_map(|name| std::env::var(name).ok().filter(|it| !it.is_empty()))
}

fn agent() -> Result<ureq::Agent> {
    let roots = match variable(&["AWS_CA_BUNDLE"]) {
        Some(file) => {
            Some(rustls_native_certs::load_certs_from_paths(Some(file.as_ref()), None).certs)
                .filter(|it| !it.is_empty())
                .ok_or_else(|| {
                    Error::Refused(format!(
                        "AWS_CA_BUNDLE names {file}, which has no readable certificate"
                    ))
                })?
        }
        None => rustls_native_certs::load_native_certs().certs,
    };
    let roots = roots.iter().map(|it| Certificate::from_der(it).to_owned()).collect();
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .root_certs(RootCerts::Specific(Arc::new(roots)));
    let config = ureq::Agent::config_builder()
        .tls_config(tls.build())
        .http_status_as_error(false)
        .max_redirects(0)
        .timeout_connect(Some(RESPONSE_WITHIN));
    Ok(config.build().into())
}

fn header(response: &Response<Vec<u8>>, name: &str) -> String {
    response.headers().get(name).and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned()
}

/// The text of an element of S3's error document.
fn element<'a>(xml: &'a str, name: &str) -> &'a str {
    xml.split_once(&format!("<{name}>"))
        .and_then(|(_, rest)| rest.split('<').next())
        .unwrap_or_default()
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
        let credentials = match ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"]
            .map(|it| variable(&[it]))
        {
            [Some(key), Some(secret), Some(token)] => {
                Credentials::new_with_token(key, secret, token)
            }
            [Some(key), Some(secret), None] => Credentials::new(key, secret),
            _ => {
                return Err(refused(
                    "S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
                ));
            }
        };
        let region = variable(&["AWS_REGION", "AWS_DEFAULT_REGION"])
            .unwrap_or_else(|| "us-east-1".to_owned());
        let own = variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]);
        let style = if own.is_some() || name.contains('.') {
            UrlStyle::Path
        } else {
            UrlStyle::VirtualHost
        };
        let endpoint =
            own.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com")).parse().ok();
        let bucket =
            endpoint.and_then(|it| Bucket::new(it, style, (*name).to_owned(), region).ok());
        let bucket = bucket
            .ok_or_else(|| refused("AWS_ENDPOINT_URL must be a URL like https://HOST:PORT"))?;
        Ok(Self {
            agent: agent()?,
            bucket,
            credentials,
            prefix: prefix.iter().map(|it| format!("{it}/")).collect(),
        })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn failed(&self, cause: impl ToString) -> Error {
        Error::io("use S3 at", self.bucket.base_url())(io::Error::other(cause.to_string()))
    }

    fn send<'a, A: S3Action<'a>>(
        &self,
        name: &str,
        action: &A,
        extra: Option<(&str, &str)>,
        body: &[u8],
    ) -> Result<Response<Vec<u8>>> {
        self.request(name, (A::METHOD.to_str(), action.sign(SIGNATURE_VALID).as_str()), extra, body)
    }

    fn request(
        &self,
        name: &str,
        (method, url): (&str, &str),
        extra: Option<(&str, &str)>,
        body: &[u8],
    ) -> Result<Response<Vec<u8>>> {
        let limit = if super::is_store_file(name) || name.contains(".db") {
            PART_WITHIN
        } else {
            RESPONSE_WITHIN
        };
        let attempt = || -> Result<Response<Vec<u8>>, ureq::Error> {
            let request = extra
                .into_iter()
                .fold(Request::builder().method(method).uri(url), |it, (name, value)| {
                    it.header(name, value)
                });

            let request = match method {
                "PUT" | "POST" => request
                    .header("content-length", body.len())
                    .body(ureq::SendBody::from_owned_reader(io::Cursor::new(body.to_vec()))),
                _ => request.body(ureq::SendBody::none()),
            };
            let request =
                self.agent.configure_request(request?).timeout_global(Some(limit)).build();
            let (head, body) = self.agent.run(request)?.into_parts();
            Ok(Response::from_parts(
                head,
                body.into_with_config().limit(2 * PART_BYTES).read_to_vec()?,
            ))
        };
        let mut response = attempt();
        for retry in 1..ATTEMPTS {
            if response
                .as_ref()
                .map_or(true, |it| it.status().is_server_error() || it.status() == 429)
            {
                std::thread::sleep(Duration::from_millis(300) * retry);
                response = attempt();
            }
        }
        let response = response.map_err(|error| {
            let is_tls =
                matches!(&error, ureq::Error::Io(it) if it.kind() == io::ErrorKind::InvalidData);
            self.failed(
                error.to_string().replace(url, name)
                    + if is_tls { "; AWS_CA_BUNDLE names a private CA" } else { "" },
            )
        })?;
        if response.status().is_success() {
            return Ok(response);
        }
        let xml = String::from_utf8_lossy(response.body());
        Err(match (response.status().as_u16(), element(&xml, "Code")) {
            (404, "NoSuchBucket") => self.failed("the bucket does not exist: create it"),
            (404, "NoSuchKey") => Error::Missing(name.to_owned()),
            (409 | 412, _) if extra.is_some() => Error::Locked,
            (416, _) => Error::of_file(name)(crate::format::Flaw::Truncated),
            (status @ 500.., code) => self.failed(format!("the server responds with {status} {code}")),
            (status, code) => self.failed(format!("the server responds with {status} {code}: check the credentials, their permissions and AWS_REGION")),
        })
    }

    pub fn list(&self) -> Result<BTreeMap<String, u64>> {
        let (mut files, mut token) = (BTreeMap::new(), None::<String>);
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(&self.prefix);
            action.with_delimiter("/");
            token.clone().into_iter().for_each(|it| action.with_continuation_token(it));
            let response = self.send("the list of files", &action, None, &[])?;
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

    fn fetch(&self, name: &str, extra: Option<(&str, &str)>) -> Result<Response<Vec<u8>>> {
        self.send(
            name,
            &self.bucket.get_object(Some(&self.credentials), &self.key(name)),
            extra,
            &[],
        )
    }

    /// A small file, and its ETag.
    pub fn get_small(&self, name: &str) -> Result<(String, Vec<u8>)> {
        self.fetch(name, None).map(|it| (header(&it, "etag"), it.into_body()))
    }

    pub fn get(&self, name: &str) -> Result<Box<dyn Read>> {
        let mut ranges = Ranges {
            s3: self.clone(),
            name: name.to_owned(),
            part: io::Cursor::default(),
            offset: 0,
            size: 0,
        };
        // Many readers need only the index.
        ranges.load(128 << 10)?;
        Ok(Box::new(ranges))
    }

    pub fn put_small(
        &self,
        name: &str,
        condition: Option<(&str, &str)>,
        body: &[u8],
    ) -> Result<()> {
        self.send(
            name,
            &self.bucket.put_object(Some(&self.credentials), &self.key(name)),
            condition,
            body,
        )
        .map(drop)
    }

    /// `may_publish` is called just before the object appears.
    pub fn put(
        &self,
        name: &str,
        contents: &mut dyn Read,
        bytes: u64,
        may_publish: &dyn Fn() -> Result<()>,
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
            return may_publish().and_then(|()| self.put_small(name, None, &next_part()?));
        }
        let (key, credentials) = (self.key(name), Some(&self.credentials));
        let created =
            self.send(name, &self.bucket.create_multipart_upload(credentials, &key), None, &[])?;
        let created =
            CreateMultipartUpload::parse_response(&String::from_utf8_lossy(created.body()))
                .map_err(|it| self.failed(it))?;
        let id = created.upload_id();
        let mut upload = || {
            let mut etags = Vec::new();
            for number in
                1..=u16::try_from(bytes.div_ceil(PART_BYTES)).map_err(|it| self.failed(it))?
            {
                let action = self.bucket.upload_part(credentials, &key, number, id);
                etags.push(header(&self.send(name, &action, None, &next_part()?)?, "etag"));
            }
            may_publish()?;
            let action = || {
                self.bucket.complete_multipart_upload(
                    credentials,
                    &key,
                    id,
                    etags.iter().map(String::as_str),
                )
            };
            let response = self.send(name, &action(), None, action().body().as_bytes())?;
            // An error can come with the status 200.
            CompleteMultipartUploadResponse::parse(&String::from_utf8_lossy(response.body()))
                .map(drop)
                .map_err(|it| self.failed(it))
        };
        upload().inspect_err(|_| {
            drop(self.send(
                name,
                &self.bucket.abort_multipart_upload(credentials, &key, id),
                None,
                &[],
            ))
        })
    }

    pub fn delete(&self, name: &str) -> Result<()> {
        match self.send(
            name,
            &self.bucket.delete_object(Some(&self.credentials), &self.key(name)),
            None,
            &[],
        ) {
            Err(Error::Missing(_)) => Ok(()),
            response => response.map(drop),
        }
    }
}

/// Reads an object in parts, each with its own timeout and retries.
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
