//! Discovery through a registry with the v2 keys API: `--discovery URL`.
//!
//! The URL is a directory. Its key `_config/size` holds the cluster size. Every member creates the
//! key `<member id>` with its name and peer URLs. Creating it fails if it exists, so a member that
//! lost its data cannot register again and found a second cluster.
//!
//! To wait for other members, a member long-polls for any change below the directory and then reads
//! the whole directory again. It never interprets the event itself, so a truncated event history
//! does no harm.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::Method;
use serde_json::Value;

use super::http::{Answer, Client, FormRequest, form_escape};
use super::registry::{self, Registered};
use super::{DiscoveryError, RequestError, retry};
use crate::config::DiscoveryV2;

/// Timeout of a request, after which it is retried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a long poll, after which it is renewed: its connection may have died unnoticed.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);

/// Error codes of the v2 API.
const KEY_NOT_FOUND: i64 = 100;
const NODE_EXISTS: i64 = 105;

/// The JSON of a response with its etcd index, or an error of the v2 API: code and text.
type V2Result = Result<(Value, u64), (i64, String)>;

struct Registration {
    client: Client,
    /// The directory, without a slash at the end.
    url: String,
    /// This member's id, the name of its key.
    id: String,
}

/// Registers this member and waits for the others. Returns the list in the format of
/// `--initial-cluster`.
pub async fn join(config: &DiscoveryV2, id: u64, entry: &str) -> Result<String, DiscoveryError> {
    let service = Registration {
        client: Client::new(&config.proxy).map_err(DiscoveryError::Refused)?,
        url: config.url.trim_end_matches('/').to_owned(),
        id: format!("{id:x}"),
    };
    // Before registering: fails if the cluster is full already.
    retry("cluster status check", || service.read_state()).await?;
    // If the response to an earlier attempt was lost, the existing key is this member's own.
    let tried = AtomicBool::new(false);
    retry("register member itself", || service.register(entry, &tried)).await?;
    loop {
        let seen = retry("waiting for other nodes", || service.read_state()).await?;
        if seen.members.len() >= seen.size {
            registry::distinct_names(&seen.members)?;
            return Ok(registry::text(&seen.members));
        }
        tracing::info!(
            discovery_url = %service.url,
            found_peers = seen.members.len(),
            needed_peers = seen.size - seen.members.len(),
            "found peers from discovery server; waiting for more"
        );
        retry("waiting for other nodes", || service.wait(seen.index)).await?;
    }
}

/// The contents of the registry at one etcd index.
struct RegistryState {
    size: usize,
    members: Vec<Registered>,
    index: u64,
}

impl Registration {
    /// Reads the cluster size and the registered members.
    async fn read_state(&self) -> Result<RegistryState, RequestError> {
        let (size, _) = match self.ask(Method::GET, "/_config/size", None, REQUEST_TIMEOUT).await? {
            Ok(found) => found,
            Err((KEY_NOT_FOUND, _)) => return Err(DiscoveryError::SizeNotFound.into()),
            Err((_, why)) => return Err(DiscoveryError::Refused(why).into()),
        };
        let size = registry::size(size["node"]["value"].as_str().unwrap_or_default())?;
        let (listing, index) = match self.ask(Method::GET, "", None, REQUEST_TIMEOUT).await? {
            Ok(found) => found,
            Err((_, why)) => return Err(DiscoveryError::Refused(why).into()),
        };
        let all = listing["node"]["nodes"].as_array().into_iter().flatten();
        let all = all.filter_map(registered).collect();
        let members = registry::admitted(all, size, &self.id)?;
        Ok(RegistryState { size, members, index })
    }

    /// Creates this member's key. `tried` is set by the first attempt.
    async fn register(&self, entry: &str, tried: &AtomicBool) -> Result<(), RequestError> {
        let path = format!("/{}?prevExist=false", self.id);
        let form = format!("value={}", form_escape(entry));
        let again = tried.swap(true, Ordering::Relaxed);
        match self.ask(Method::PUT, &path, Some(form), REQUEST_TIMEOUT).await? {
            Ok(_) => Ok(()),
            Err((NODE_EXISTS, _)) if again => Ok(()),
            Err((NODE_EXISTS, _)) => Err(DiscoveryError::DuplicateId.into()),
            Err((_, why)) => Err(DiscoveryError::Refused(why).into()),
        }
    }

    /// Long-polls for a change after `index`; also returns at the timeout.
    async fn wait(&self, index: u64) -> Result<(), RequestError> {
        let path = format!("?wait=true&recursive=true&waitIndex={}", index + 1);
        let poll = self.send(Method::GET, &path, None);
        match tokio::time::timeout(POLL_TIMEOUT, poll).await {
            // An error response counts as a change, too: the history since `index` may be
            // truncated.
            Err(_) | Ok(Ok(_)) => Ok(()),
            Ok(Err(why)) => Err(RequestError::Retryable(why)),
        }
    }

    /// Sends a request and interprets the response.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        form: Option<String>,
        limit: Duration,
    ) -> Result<V2Result, RequestError> {
        let answer = match tokio::time::timeout(limit, self.send(method, path, form)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(why)) => return Err(RequestError::Retryable(why)),
            Err(_) => return Err(RequestError::Retryable(format!("{}: no response", self.url))),
        };
        read(&self.url, &answer)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        form: Option<String>,
    ) -> Result<Answer, String> {
        let url = format!("{}{path}", self.url);
        self.client.send(&FormRequest { method, url, form }).await
    }
}

/// Distinguishes results and errors of the v2 API from failures of the server.
fn read(url: &str, answer: &Answer) -> Result<V2Result, RequestError> {
    if answer.status >= 500 {
        return Err(RequestError::Retryable(format!("{url}: status {}", answer.status)));
    }
    let Ok(value @ Value::Object(_)) = serde_json::from_slice::<Value>(&answer.body) else {
        let why = format!("{url} does not speak the v2 keys API (status {})", answer.status);
        return Err(DiscoveryError::BadEndpoint(why).into());
    };
    match value["errorCode"].as_i64() {
        Some(code) => {
            let text = value["message"].as_str().unwrap_or_default();
            let cause = value["cause"].as_str().unwrap_or_default();
            Ok(Err((code, format!("{code}: {text} ({cause})"))))
        }
        None => {
            let index = answer.index.or(value["node"]["modifiedIndex"].as_u64());
            Ok(Ok((value, index.unwrap_or_default())))
        }
    }
}

/// The registration in a key; `None` for the registry's own keys.
fn registered(node: &Value) -> Option<Registered> {
    let key = node["key"].as_str()?;
    let id = key.rsplit('/').next()?;
    (id != "_config").then(|| Registered {
        id: id.to_owned(),
        entry: node["value"].as_str().unwrap_or_default().to_owned(),
        created: node["createdIndex"].as_i64().unwrap_or(i64::MAX),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: u16, body: &str) -> Answer {
        Answer { status, index: None, body: body.to_owned().into() }
    }

    #[test]
    fn results_api_errors_and_other_responses_are_distinguished() {
        let found = read("u", &answer(200, r#"{"node":{"value":"3","modifiedIndex":4}}"#));
        let (value, index) = found.unwrap().unwrap();
        assert_eq!((value["node"]["value"].as_str(), index), (Some("3"), 4));
        let body = r#"{"errorCode":105,"message":"Key already exists","cause":"/a"}"#;
        let (code, why) = read("u", &answer(412, body)).unwrap().unwrap_err();
        assert_eq!((code, why.as_str()), (NODE_EXISTS, "105: Key already exists (/a)"));
        assert!(matches!(read("u", &answer(503, "")), Err(RequestError::Retryable(_))));
        for body in ["", "[]", "404 page not found", "null"] {
            let read = read("u", &answer(404, body));
            assert!(
                matches!(read, Err(RequestError::Final(DiscoveryError::BadEndpoint(_)))),
                "{body:?}"
            );
        }
    }

    #[test]
    fn the_registrys_own_keys_are_not_members() {
        let node = |key: &str| serde_json::json!({"key": key, "value": "v", "createdIndex": 9});
        assert_eq!(registered(&node("/discovery/t/_config")), None);
        let member = registered(&node("/discovery/t/1a")).unwrap();
        assert_eq!((member.id.as_str(), member.created), ("1a", 9));
        assert_eq!(registered(&Value::Null), None);
    }
}
