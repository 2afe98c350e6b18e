//! Finds the credentials for S3 in the order of the AWS SDKs, and renews them. The crate `reqsign`
//! knows the sources, and does its IO through [`Host`].
//!
//! Invariant: a source that is configured and fails is an error. The role of the instance never stands
//! in for it.

use std::collections::HashMap;
use std::io::{self, Read as _};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::executor::block_on;
use parking_lot::Mutex;
use reqsign_aws_core as aws;
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::time::Timestamp;
use reqsign_core::{
    CommandExecute, CommandOutput, Context, FileRead, HttpSend, ProvideCredential as _,
    SigningCredential as _, StaticEnv,
};
use ring::{digest, hmac};
use ureq::http::{Request, Response};

use super::RESPONSE_WITHIN;
use super::http::{self, variable};
use super::profiles::{self, Profiles};
use crate::{Error, Result};

const RENEWED_BEFORE: Duration = Duration::from_secs(5 * 60);
/// A source may keep giving the credentials that are about to expire.
const ASKED_EVERY: Duration = Duration::from_secs(10);
/// Outside of a cloud, its metadata address never responds.
const METADATA_WITHIN: Duration = Duration::from_secs(3);
const NONE: &str = "S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give this host a role";

type Found<T> = reqsign_core::Result<T>;

pub struct Credentials {
    agent: ureq::Agent,
    /// Those of the variables, which cannot be renewed.
    fixed: Option<rusty_s3::Credentials>,
    /// With the time at which their source was last asked.
    current: Mutex<Option<(aws::Credential, Instant)>>,
}

fn for_signing(key: String, secret: String, token: Option<String>) -> rusty_s3::Credentials {
    match token {
        Some(token) => rusty_s3::Credentials::new_with_token(key, secret, token),
        None => rusty_s3::Credentials::new(key, secret),
    }
}

/// The details that the library adds may quote a response with secrets, so only causes of IO are shown.
fn failed(error: reqsign_core::Error) -> Error {
    let causes = std::iter::successors(std::error::Error::source(&error), |cause| cause.source());
    let text = match causes.filter_map(|cause| cause.downcast_ref::<io::Error>()).last() {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    };
    Error::io("get", "credentials for S3")(io::Error::other(text::printable(&text)))
}

impl Credentials {
    pub fn new(agent: &ureq::Agent) -> Result<Self> {
        let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
        let fixed = match names.map(|name| variable(&[name])) {
            [Some(key), Some(secret), token] => Some(for_signing(key, secret, token)),
            [None, None, _] => None,
            _ => {
                return Err(Error::Credentials(
                    "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned(),
                ));
            }
        };
        Ok(Self { agent: agent.clone(), fixed, current: Mutex::default() })
    }

    pub fn get(&self) -> Result<rusty_s3::Credentials> {
        if let Some(fixed) = &self.fixed {
            return Ok(fixed.clone());
        }
        let (mut current, now) = (self.current.lock(), Timestamp::now());
        let (found, asked) = match current.take().filter(|(old, _)| old.is_valid_at(now)) {
            Some((old, asked))
                if old.is_valid_at(now + RENEWED_BEFORE) || asked.elapsed() < ASKED_EVERY =>
            {
                (old, asked)
            }
            Some((old, _)) => (self.load().unwrap_or(old), Instant::now()),
            None => (self.load()?, Instant::now()),
        };
        *current = Some((found.clone(), asked));
        Ok(for_signing(found.access_key_id, found.secret_access_key, found.session_token))
    }

    /// After the server has refused them. Returns whether their source may have others.
    pub fn forget(&self) -> bool {
        *self.current.lock() = None;
        self.fixed.is_none()
    }

    fn load(&self) -> Result<aws::Credential> {
        let missing = |text: String| Error::io("get", "credentials")(io::Error::other(text));
        // Another program may have rotated the keys in the files.
        let profiles = match Profiles::read() {
            Ok(profiles) => profiles,
            Err(_) if Profiles::readable().get("aws_access_key_id").is_some() => {
                Profiles::readable()
            }
            Err(error) => return Err(missing(error.to_string())),
        };
        // For these roles, the library ignores every endpoint.
        if profiles.get("role_arn").is_some()
            && profiles.get("source_profile").or(profiles.get("credential_source")).is_some()
            && super::address::has_private_sts(&profiles)
        {
            return Err(missing(format!(
                "the role of the profile {} can only be assumed at Amazon, and a private endpoint is configured: \
                 use a credential_process, or name an endpoint that is only for S3 with AWS_ENDPOINT_URL_S3",
                profiles::name()
            )));
        }
        let context = self.context(&profiles);
        if let Some(found) = block_on(Self::configured(&context, &profiles)).map_err(failed)? {
            return Ok(found);
        }
        if profiles.get("aws_access_key_id").or(profiles.get("aws_secret_access_key")).is_some() {
            return Err(missing(format!(
                "the profile {} needs both aws_access_key_id and aws_secret_access_key",
                profiles::name()
            )));
        }
        // A profile that only says where S3 is relies on the role of the instance.
        if let Some(name) = profiles::chosen()
            && ["region", "endpoint_url", "services"].iter().all(|key| profiles.get(key).is_none())
        {
            return Err(missing(format!(
                "the profile {name} is missing or has none: check AWS_PROFILE"
            )));
        }
        match block_on(aws::IMDSv2CredentialProvider::default().provide_credential(&context)) {
            Ok(Some(found)) => Ok(found),
            Ok(None) => Err(missing(NONE.to_owned())),
            Err(error) => Err(missing(format!("{NONE} ({error})"))),
        }
    }

    fn context(&self, profiles: &Profiles) -> Context {
        let mut envs: HashMap<String, String> = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(_, value)| !value.is_empty())
            .collect();
        envs.extend(profiles::chosen().map(|name| ("AWS_PROFILE".to_owned(), name)));
        let mut files = HashMap::new();
        for (name, sections) in [
            ("AWS_CONFIG_FILE", &profiles.config),
            ("AWS_SHARED_CREDENTIALS_FILE", &profiles.credentials),
        ] {
            envs.insert(name.to_owned(), name.to_owned());
            files.insert(name, profiles::for_library(sections));
        }
        let host = Host(self.agent.clone());
        Context::new()
            .with_env(StaticEnv { home_dir: std::env::home_dir(), envs })
            .with_file_read(Files(files))
            .with_http_send(host.clone())
            .with_command_execute(host.clone())
            .with_crypto(host)
    }

    /// The library's own chain would pass over a source that fails.
    async fn configured(context: &Context, profiles: &Profiles) -> Found<Option<aws::Credential>> {
        let mut of_profile = aws::DefaultCredentialProvider::builder();
        if profiles.get("role_arn").is_none() {
            of_profile = of_profile.no_web_identity().no_process().no_ecs().no_imds();
        }
        let mut found = of_profile.build().provide_credential(context).await?;
        if found.is_none() {
            found = aws::AssumeRoleWithWebIdentityCredentialProvider::default()
                .provide_credential(context)
                .await?;
        }
        if found.is_none() {
            found = aws::ProcessCredentialProvider::default().provide_credential(context).await?;
        }
        if found.is_none() {
            found = aws::ECSCredentialProvider::default().provide_credential(context).await?;
        }
        Ok(found)
    }
}

/// Its futures block: the storage has threads of its own.
#[derive(Clone, Debug)]
struct Host(ureq::Agent);

fn unexpected(error: io::Error) -> reqsign_core::Error {
    reqsign_core::Error::unexpected("a source cannot be read").with_source(error)
}

/// The files that were read already, by the path that the library is given. Others come from the disk.
struct Files(HashMap<&'static str, String>);

impl std::fmt::Debug for Files {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_list().entries(self.0.keys()).finish()
    }
}

impl FileRead for Files {
    async fn file_read(&self, path: &str) -> Found<Vec<u8>> {
        if let Some(text) = self.0.get(path) {
            return Ok(text.clone().into_bytes());
        }
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{path}: {error}"));
        text::encoding::read_file(path).map(String::into_bytes).map_err(named).map_err(unexpected)
    }
}

impl HttpSend for Host {
    async fn http_send(&self, request: Request<Bytes>) -> Found<Response<Bytes>> {
        let limit = if http::is_local(request.uri()) { METADATA_WITHIN } else { RESPONSE_WITHIN };
        Ok(http::exchange(&self.0, request.map(Vec::from), limit)
            .map_err(unexpected)?
            .map(Bytes::from))
    }
}

impl CommandExecute for Host {
    async fn command_execute(&self, word: &str, _: &[&str]) -> Found<CommandOutput> {
        let words = profiles::command_of(word).unwrap_or_default();
        let (program, arguments) = words.split_first().ok_or_else(|| {
            reqsign_core::Error::config_invalid(
                "credential_process is not a command: close its quotes",
            )
        })?;
        run(Command::new(program).args(arguments)).map_err(unexpected)
    }
}

/// Runs a `credential_process`, which may prompt on the terminal.
fn run(command: &mut Command) -> io::Result<CommandOutput> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let pipe = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let (sender, output) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(io::read_to_string(pipe.take(1 << 20))));
    let Ok(stdout) = output.recv_timeout(2 * RESPONSE_WITHIN) else {
        child.kill()?;
        child.wait()?;
        return Err(io::ErrorKind::TimedOut.into());
    };
    Ok(CommandOutput {
        status: child.wait()?.code().unwrap_or(-1),
        stdout: stdout?.into_bytes(),
        stderr: Vec::new(),
    })
}

fn array<const N: usize>(hash: impl AsRef<[u8]>) -> Found<[u8; N]> {
    hash.as_ref()
        .try_into()
        .map_err(|_| reqsign_core::Error::unexpected("a hash has another length"))
}

impl CryptoProvider for Host {
    fn sha1(&self, input: &[u8]) -> Found<[u8; 20]> {
        array(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> Found<[u8; 32]> {
        array(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Found<[u8; 20]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key), input))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Found<[u8; 32]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}
