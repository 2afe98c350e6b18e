//! Encryption with age.
//!
//! Invariant: the writer never has the user's private key. It also encrypts to a key that exists only in its
//! memory, so that it can read back and prove what it has written since its start.

#![allow(deprecated, reason = "most users have X25519 keys")]

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use age::{pq, x25519};

use crate::{Error, Result};

/// A public key.
#[derive(Clone)]
pub struct Recipient {
    name: String,
    key: PublicKey,
    is_post_quantum: bool,
}

type PublicKey = Arc<dyn age::Recipient + Send + Sync>;

impl std::str::FromStr for Recipient {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = text.trim().to_owned();
        match (name.parse::<x25519::Recipient>(), name.parse::<pq::Recipient>()) {
            (Ok(key), _) => Ok(Self { name, key: Arc::new(key), is_post_quantum: false }),
            (_, Ok(key)) => Ok(Self { name, key: Arc::new(key), is_post_quantum: true }),
            _ => Err("it is not a public key of age: `age-keygen -y FILE` prints one"),
        }
    }
}

#[derive(Default)]
pub struct Keys {
    /// The user's recipients, sorted.
    pub names: Vec<String>,
    recipients: Vec<PublicKey>,
    identities: Vec<Box<dyn age::Identity + Send + Sync>>,
}

impl Keys {
    pub fn for_writing(of_user: &[Recipient]) -> Result<Self> {
        let (own, identity): (PublicKey, Box<dyn age::Identity + Send + Sync>) =
            match of_user.iter().filter(|it| it.is_post_quantum).count() {
                0 => {
                    let key = x25519::Identity::generate();
                    (Arc::new(key.to_public()), Box::new(key))
                }
                all if all == of_user.len() => {
                    let key = pq::Identity::generate();
                    (Arc::new(key.to_public()), Box::new(key))
                }
                _ => {
                    return Err(Error::Refused(
                        "age cannot mix post-quantum and classic recipients: use one kind"
                            .to_owned(),
                    ));
                }
            };
        let mut names: Vec<String> = of_user.iter().map(|it| it.name.clone()).collect();
        names.sort();
        let recipients = of_user.iter().map(|it| it.key.clone()).chain([own]).collect();
        Ok(Self { names, recipients, identities: vec![identity] })
    }

    pub fn for_reading(file: &Path) -> Result<Self> {
        if file.to_string_lossy().to_ascii_uppercase().contains("AGE-SECRET-KEY-") {
            return Err(Error::Refused(
                "--identity and ETCD_TUI_IDENTITY name a file: save the private key in one"
                    .to_owned(),
            ));
        }
        let text = std::fs::File::open(file)
            .and_then(|file| text::encoding::read_within(file, 1 << 20))
            .map_err(Error::io("read", file.display()))?;
        let lines: Vec<&str> = text.split(['\r', '\n']).map(str::trim).collect();
        let identities = age::IdentityFile::from_buffer(lines.join("\n").as_bytes())
            .ok()
            .and_then(|it| it.into_identities().ok());
        let identities = identities.filter(|it| !it.is_empty()).ok_or_else(|| {
            Error::Refused(format!(
                "{} is not an identity file: name one that age-keygen wrote, without a passphrase",
                file.display()
            ))
        })?;
        Ok(Self { identities, ..Self::default() })
    }

    pub fn encrypts(&self) -> bool {
        !self.names.is_empty()
    }

    pub fn encrypt(&self, plain: &mut dyn Read, out: &mut dyn Write) -> io::Result<()> {
        let encryptor =
            age::Encryptor::with_recipients(self.recipients.iter().map(|it| &**it as _));
        let mut out = encryptor.map_err(io::Error::other)?.wrap_output(out)?;
        io::copy(plain, &mut out)?;
        out.finish().map(drop)
    }

    pub fn decrypt(&self, name: &str, stored: &mut dyn Read, out: &mut dyn Write) -> Result<()> {
        if self.identities.is_empty() {
            return Err(Error::NoIdentity);
        }
        let identities = self.identities.iter().map(|it| &**it as &dyn age::Identity);
        match age::Decryptor::new_buffered(io::BufReader::new(stored))
            .and_then(|it| it.decrypt(identities))
        {
            Ok(mut plain) => {
                io::copy(&mut plain, out).map(drop).map_err(Error::io("decrypt", name))
            }
            Err(age::DecryptError::NoMatchingKeys) => Err(Error::WrongIdentity(name.to_owned())),
            Err(error) => Err(Error::Damaged(name.to_owned(), error.to_string())),
        }
    }
}
