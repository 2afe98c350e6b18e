//! An error response of S3, as a sentence that quotes the server. Pure.
//!
//! Invariant: it never contains the session token, which some servers repeat.

use ureq::http::Response;

use super::header;

const MESSAGE_COLUMNS: usize = 300;

#[derive(Debug)]
pub struct Rejection {
    endpoint: String,
    pub status: u16,
    /// One of S3's documented error codes.
    pub code: String,
    message: String,
    region: String,
}

/// The text of an element of S3's error document.
fn element<'a>(xml: &'a str, name: &str) -> &'a str {
    xml.split_once(&format!("<{name}>"))
        .and_then(|(_, rest)| rest.split('<').next())
        .unwrap_or_default()
}

impl Rejection {
    pub fn new(endpoint: &str, response: &Response<Vec<u8>>, token: Option<&str>) -> Self {
        let mut xml = String::from_utf8_lossy(response.body()).into_owned();
        if let Some(token) = token {
            xml = xml.replace(token, "…");
        }
        let message = [element(&xml, "Message"), element(&xml, "title")].concat();
        // A proxy may repeat the signed URL.
        let message = message.split("?X-Amz-").next().unwrap_or_default().trim();
        let entities =
            [("&quot;", "\""), ("&#34;", "\""), ("&apos;", "'"), ("&#39;", "'"), ("&amp;", "&")];
        let message = entities
            .iter()
            .fold(message.to_owned(), |text, (entity, plain)| text.replace(entity, plain));
        let mut region = header(response, "x-amz-bucket-region");
        if region.is_empty() {
            element(&xml, "Region").clone_into(&mut region);
        }
        let shown = |part: &str| text::fit(&text::printable(part), MESSAGE_COLUMNS);
        Self {
            endpoint: endpoint.to_owned(),
            status: response.status().as_u16(),
            code: shown(element(&xml, "Code")),
            message: shown(&message),
            region: shown(&region),
        }
    }

    /// Whether these credentials will never work again.
    pub fn is_expired(&self) -> bool {
        let codes = [
            "ExpiredToken",
            "InvalidToken",
            "InvalidTokenId",
            "TokenRefreshRequired",
            "InvalidAccessKeyId",
        ];
        codes.contains(&self.code.as_str())
    }

    /// Whether the service may not know a header of the request.
    pub fn may_be_unsupported(&self) -> bool {
        matches!(self.status, 400 | 501)
    }
}

impl std::fmt::Display for Rejection {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { endpoint, status, code, message, region } = self;
        write!(
            out,
            "{endpoint}: the server responds with {}",
            format!("{status} {code}").trim_end()
        )?;
        if !message.is_empty() {
            write!(out, " (\"{message}\")")?;
        }
        match (status, code.as_str()) {
            (_, "NoSuchBucket") => write!(out, ": the bucket does not exist, so create it"),
            (_, "RequestTimeTooSkewed") => write!(out, ": correct the clock of this host"),
            (301 | 307, _) | (_, "AuthorizationQueryParametersError") if !region.is_empty() => {
                write!(out, ": set AWS_REGION={region}")
            }
            _ if self.is_expired() => write!(out, ": it needs new credentials"),
            (401 | 403, _) => {
                write!(out, ": check the credentials, their permissions, AWS_REGION and the clock")
            }
            _ => Ok(()),
        }
    }
}
