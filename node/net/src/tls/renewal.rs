//! Signs a certificate again. Its fields are copied as they are encoded, so the key, the subject, the
//! usages and extensions that no library here knows all stay. Only the serial number and the dates change.
//!
//! Invariant: an authority signs again only what it has signed before, and never beyond its own end.

use std::net::IpAddr;

use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::SignatureScheme;
use rustls::pki_types::{AlgorithmIdentifier, alg_id};
use rustls::sign::SigningKey;
use yasna::models::{ObjectIdentifier, TaggedDerValue};
use yasna::{Tag, tags};

use super::{CaKey, CaKeyError, Certificate, names};

const DAY_S: i64 = 24 * 60 * 60;
/// For hosts whose clocks are a little behind.
const BACKDATED_S: i64 = 10 * 60;
const SUBJECT_ALT_NAME: [u64; 4] = [2, 5, 29, 17];
/// The positions of the fields of a certificate, after its version.
const SERIAL: usize = 0;
const ALGORITHM: usize = 1;
const DATES: usize = 3;
const ALGORITHMS: [(SignatureScheme, AlgorithmIdentifier); 5] = [
    (SignatureScheme::RSA_PKCS1_SHA256, alg_id::RSA_PKCS1_SHA256),
    (SignatureScheme::ECDSA_NISTP256_SHA256, alg_id::ECDSA_SHA256),
    (SignatureScheme::ECDSA_NISTP384_SHA384, alg_id::ECDSA_SHA384),
    (SignatureScheme::ECDSA_NISTP521_SHA512, alg_id::ECDSA_SHA512),
    (SignatureScheme::ED25519, alg_id::ED25519),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Renewal {
    pub old: Certificate,
    /// Its issuer is among these.
    pub authorities: Vec<Certificate>,
    /// The private key of its issuer is among these.
    pub keys: Vec<CaKey>,
    /// Host names and IP addresses to add.
    pub names: Vec<String>,
    /// Seconds since 1970.
    pub now: i64,
    /// Without it, the certificate is valid as long as the old one was, and at least a year.
    pub days: Option<u32>,
}

#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    #[error(transparent)]
    Key(#[from] CaKeyError),
    #[error("its issuer {0} is in none of the members' files: ask that CA for a new certificate")]
    UnknownIssuer(String),
    #[error("no --ca-key belongs to its issuer {0}: give the key of that CA")]
    OtherKey(String),
    #[error(
        "its CA {0} has expired, too: renew that with `openssl x509 -in ca.crt -signkey ca.key -days 3650`, install the result on all members and clients, and restart all members after `renew`"
    )]
    ExpiredIssuer(String),
    #[error("it cannot be signed again in its present form: issue a new one with your CA")]
    Malformed,
}

impl Renewal {
    pub fn sign(&self) -> Result<Certificate, RenewalError> {
        let old = &self.old.validity;
        let issuers = self.authorities.iter().filter(|authority| authority.has_signed(&self.old));
        let Some(issuer) = issuers.max_by_key(|issuer| issuer.validity.not_after) else {
            return Err(RenewalError::UnknownIssuer(old.issuer.clone()));
        };
        let keys = self.keys.iter().map(CaKey::signing_key).collect::<Result<Vec<_>, _>>()?;
        let public = names::public_key(&issuer.der).map_err(|_| RenewalError::Malformed)?;
        let Some(key) = keys.iter().find(|key| key.public_key().as_ref() == Some(&public)) else {
            return Err(RenewalError::OtherKey(old.issuer.clone()));
        };
        if issuer.validity.not_after <= self.now {
            return Err(RenewalError::ExpiredIssuer(old.issuer.clone()));
        }
        let days = self.days.map_or(((old.not_after - old.not_before) / DAY_S).max(365), i64::from);
        let until = (self.now + days * DAY_S).min(issuer.validity.not_after);
        let new = self.encode(key.as_ref(), until).and_then(|der| Certificate::of(der.into()));
        new.filter(|new| issuer.has_signed(new)).ok_or(RenewalError::Malformed)
    }

    fn encode(&self, key: &dyn SigningKey, until: i64) -> Option<Vec<u8>> {
        let (signer, algorithm) = ALGORITHMS
            .iter()
            .find_map(|(scheme, id)| Some((key.choose_scheme(&[*scheme])?, id)))?;
        let algorithm = sequence(&[algorithm.to_vec()]);
        let mut serial = [0; 16];
        SystemRandom::new().fill(&mut serial).ok()?;

        let mut fields = elements(elements(&self.old.der)?.first()?)?;
        // A certificate of version 1 has no field for that.
        let first = usize::from(explicit(fields.first()?, 0).is_some());
        *fields.get_mut(first + SERIAL)? =
            yasna::construct_der(|writer| writer.write_bigint_bytes(&serial, true));
        fields.get_mut(first + ALGORITHM)?.clone_from(&algorithm);
        *fields.get_mut(first + DATES)? = sequence(&[date(self.now - BACKDATED_S)?, date(until)?]);
        let names: Vec<&String> = self.names.iter().filter(|name| !self.old.covers(name)).collect();
        if !names.is_empty() {
            *fields.last_mut()? = with_names(fields.last()?, &names)?;
        }

        let content = sequence(&fields);
        let signature = signer.sign(&content).ok()?;
        let signature = yasna::construct_der(|writer| {
            writer.write_bitvec_bytes(&signature, 8 * signature.len())
        });
        Some(sequence(&[content, algorithm, signature]))
    }
}

/// The encoded elements of a sequence.
fn elements(der: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(der, |reader| reader.collect_sequence_of(|element| element.read_der())).ok()
}

fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| writer.next().write_der(&elements.concat()));
    })
}

/// The value inside the tag with this number.
fn explicit(der: &[u8], number: u64) -> Option<Vec<u8>> {
    yasna::parse_der(der, |reader| {
        reader.read_tagged(Tag::context(number), |inner| inner.read_der())
    })
    .ok()
}

fn primitive(tag: Tag, bytes: &[u8]) -> Vec<u8> {
    let value = TaggedDerValue::from_tag_and_bytes(tag, bytes.to_vec());
    yasna::construct_der(|writer| writer.write_tagged_der(&value))
}

/// RFC 5280 wants two digits for the years before 2050.
fn date(seconds: i64) -> Option<Vec<u8>> {
    let at = time::OffsetDateTime::from_unix_timestamp(seconds).ok()?;
    let parts = [at.month().into(), at.day(), at.hour(), at.minute(), at.second()];
    let text = format!("{:04}{}Z", at.year(), parts.map(|part| format!("{part:02}")).concat());
    if at.year() < 2050 {
        Some(primitive(tags::TAG_UTCTIME, &text.as_bytes()[2..]))
    } else {
        Some(primitive(tags::TAG_GENERALIZEDTIME, text.as_bytes()))
    }
}

/// The field of the extensions, with further subject alternative names.
fn with_names(field: &[u8], names: &[&String]) -> Option<Vec<u8>> {
    let id = ObjectIdentifier::from_slice(&SUBJECT_ALT_NAME);
    let id = yasna::construct_der(|writer| writer.write_oid(&id));
    let mut extensions = elements(&explicit(field, 3)?)?;
    let has_names =
        |extension: &Vec<u8>| elements(extension).is_some_and(|parts| parts.first() == Some(&id));
    let (mut parts, mut all) = (vec![id.clone()], Vec::new());
    if let Some(at) = extensions.iter().position(has_names) {
        parts = elements(&extensions.remove(at))?;
        all = elements(&yasna::parse_der(&parts.pop()?, |reader| reader.read_bytes()).ok()?)?;
    }
    all.extend(names.iter().map(|name| match name.parse() {
        Ok(IpAddr::V4(address)) => primitive(Tag::context(7), &address.octets()),
        Ok(IpAddr::V6(address)) => primitive(Tag::context(7), &address.octets()),
        Err(_) => primitive(Tag::context(2), name.as_bytes()),
    }));
    parts.push(primitive(tags::TAG_OCTETSTRING, &sequence(&all)));
    extensions.push(sequence(&parts));
    Some(yasna::construct_der(|writer| {
        writer.write_tagged(Tag::context(3), |writer| writer.write_der(&sequence(&extensions)));
    }))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rcgen::{CertificateParams, CertifiedIssuer, KeyPair, date_time_ymd};

    use super::*;

    /// In 2027.
    const NOW: i64 = 1_800_000_000;

    /// The renewal of an expired certificate, whose authority ends in this year.
    fn renewal(directory: &Path, year: i32) -> Renewal {
        let mut authority = CertificateParams::default();
        authority.not_after = date_time_ymd(year, 1, 1);
        let (key, file) = (KeyPair::generate().unwrap(), directory.join(year.to_string()));
        std::fs::write(&file, key.serialize_pem()).unwrap();
        let authority = CertifiedIssuer::self_signed(authority, key).unwrap();
        let mut leaf = CertificateParams::new(["old".to_owned()]).unwrap();
        (leaf.not_before, leaf.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2020, 2, 1));
        leaf.custom_extensions
            .push(rcgen::CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0]));
        let leaf = leaf.signed_by(&KeyPair::generate().unwrap(), &authority).unwrap();
        Renewal {
            old: Certificate::all_in(leaf.pem().as_bytes()).remove(0),
            authorities: Certificate::all_in(authority.pem().as_bytes()),
            keys: vec![CaKey::read(&file).unwrap()],
            names: Vec::new(),
            now: NOW,
            days: None,
        }
    }

    #[test]
    fn only_the_dates_the_serial_and_added_names_change() {
        let directory = tempfile::tempdir().unwrap();
        let renewal = renewal(directory.path(), 2060);
        let new = renewal.sign().unwrap();
        let (before, after) =
            (names::parse(&renewal.old.der).unwrap(), names::parse(&new.der).unwrap());
        assert_eq!((before.subject(), before.public_key()), (after.subject(), after.public_key()));
        assert_eq!(before.extensions(), after.extensions());
        assert_ne!(before.raw_serial(), after.raw_serial());
        assert_eq!(new.validity.not_after, NOW + 365 * DAY_S);

        let names = ["new", "10.0.0.9", "fd00::1", "old"].map(str::to_owned).to_vec();
        let new =
            Renewal { names: names.clone(), days: Some(36_500), ..renewal.clone() }.sign().unwrap();
        assert!(names.iter().all(|name| new.covers(name)));
        assert_eq!(new.validity.not_after, renewal.authorities[0].validity.not_after);
    }

    #[test]
    fn an_authority_of_the_same_name_signs_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let (own, other) = (renewal(directory.path(), 2040), renewal(directory.path(), 2021));
        let forged = Renewal { old: other.old.clone(), ..own.clone() };
        assert!(matches!(forged.sign(), Err(RenewalError::UnknownIssuer(_))));
        assert!(matches!(other.sign(), Err(RenewalError::ExpiredIssuer(_))));
        let wrong_key = Renewal { keys: other.keys, ..own };
        assert!(matches!(wrong_key.sign(), Err(RenewalError::OtherKey(_))));
    }
}
