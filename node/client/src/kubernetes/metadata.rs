//! The metadata by which the controllers of Kubernetes delete an object. Pure.
//!
//! Invariant: an encrypted or malformed value has no metadata, which differs from having no owners.

use std::collections::BTreeMap;

use prost::Message;
use serde::Deserialize;

const PROTOBUF: &[u8] = b"k8s\0";
const CBOR: &[u8] = b"\xd9\xd9\xf7";
const ENCRYPTED: &[u8] = b"k8s:enc:";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    pub uid: String,
    /// It is deleted when none of these exists.
    pub owners: Vec<Owner>,
    /// Whether it has a `deletionTimestamp`.
    pub is_terminating: bool,
    /// The PersistentVolume to which a claim is bound.
    pub volume: Option<String>,
    /// The uid of the claim to which a PersistentVolume is bound.
    pub claim: Option<String>,
    pub is_completed_job: bool,
}

/// `OwnerReference`.
#[derive(Clone, PartialEq, Eq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Owner {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(string, tag = "4")]
    pub uid: String,
    #[prost(string, tag = "5")]
    pub api_version: String,
}

/// `runtime.Unknown`.
#[derive(Message)]
struct Envelope {
    #[prost(message, required, tag = "1")]
    type_meta: TypeMeta,
    #[prost(bytes = "vec", tag = "2")]
    object: Vec<u8>,
}

#[derive(Message)]
struct TypeMeta {
    #[prost(string, tag = "2")]
    kind: String,
}

#[derive(Message)]
struct Object {
    #[prost(message, required, tag = "1")]
    metadata: ObjectMeta,
}

#[derive(Message)]
struct ObjectMeta {
    #[prost(string, tag = "5")]
    uid: String,
    #[prost(bytes = "vec", optional, tag = "9")]
    deletion_timestamp: Option<Vec<u8>>,
    #[prost(btree_map = "string, bytes", tag = "12")]
    annotations: BTreeMap<String, Vec<u8>>,
    #[prost(message, repeated, tag = "13")]
    owners: Vec<Owner>,
}

#[derive(Message)]
struct Claim {
    #[prost(message, required, tag = "2")]
    spec: ClaimSpec,
}

#[derive(Message)]
struct ClaimSpec {
    #[prost(string, tag = "3")]
    volume_name: String,
}

#[derive(Message)]
struct Volume {
    #[prost(message, required, tag = "2")]
    spec: VolumeSpec,
}

#[derive(Message)]
struct VolumeSpec {
    #[prost(message, required, tag = "4")]
    claim_ref: ObjectReference,
}

#[derive(Message)]
struct ObjectReference {
    #[prost(string, tag = "4")]
    uid: String,
}

#[derive(Message)]
struct Job {
    #[prost(message, required, tag = "3")]
    status: JobStatus,
}

#[derive(Message)]
struct JobStatus {
    #[prost(bytes = "vec", optional, tag = "3")]
    completion_time: Option<Vec<u8>>,
}

/// A custom resource.
#[derive(Deserialize)]
struct Document {
    metadata: DocumentMeta,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DocumentMeta {
    uid: String,
    deletion_timestamp: Option<String>,
    owner_references: Option<Vec<Owner>>,
}

impl Metadata {
    pub fn of(value: &[u8]) -> Option<Self> {
        if let Some(message) = value.strip_prefix(PROTOBUF) {
            return Self::of_protobuf(message);
        }
        let Document { metadata } = match value.strip_prefix(CBOR) {
            Some(cbor) => with_texts(ciborium::from_reader(cbor).ok()?).deserialized().ok()?,
            None => serde_json::from_slice(value).ok()?,
        };
        Some(Self {
            uid: metadata.uid,
            owners: metadata.owner_references.unwrap_or_default(),
            is_terminating: metadata.deletion_timestamp.is_some(),
            ..Self::default()
        })
    }

    pub fn is_terminating(value: &[u8]) -> bool {
        Self::of(value).is_some_and(|metadata| metadata.is_terminating)
    }

    fn of_protobuf(message: &[u8]) -> Option<Self> {
        let Envelope { type_meta, object } = Envelope::decode(message).ok()?;
        let ObjectMeta { uid, deletion_timestamp, annotations, mut owners } =
            Object::decode(&object[..]).ok()?.metadata;
        let account = |field: &str| {
            let value = annotations.get(&format!("kubernetes.io/service-account.{field}"))?;
            String::from_utf8(value.clone()).ok()
        };
        // The token controller deletes the token of a missing service account.
        if let ("Secret", Some(name), Some(uid)) =
            (&*type_meta.kind, account("name"), account("uid"))
        {
            owners.push(Owner { kind: "ServiceAccount".to_owned(), name, uid, ..Owner::default() });
        }
        let mut metadata =
            Self { uid, owners, is_terminating: deletion_timestamp.is_some(), ..Self::default() };
        let (object, non_empty) =
            (&object[..], |text: String| Some(text).filter(|text| !text.is_empty()));
        match type_meta.kind.as_str() {
            "PersistentVolumeClaim" => {
                metadata.volume = non_empty(Claim::decode(object).ok()?.spec.volume_name)
            }
            "PersistentVolume" => {
                metadata.claim = non_empty(Volume::decode(object).ok()?.spec.claim_ref.uid)
            }
            "Job" => {
                metadata.is_completed_job =
                    Job::decode(object).ok()?.status.completion_time.is_some()
            }
            _ => {}
        }
        Some(metadata)
    }
}

/// In CBOR, Kubernetes writes texts as byte strings.
fn with_texts(value: ciborium::Value) -> ciborium::Value {
    use ciborium::Value::{Array, Bytes, Map, Tag, Text};
    match value {
        Bytes(bytes) => Text(String::from_utf8_lossy(&bytes).into_owned()),
        Tag(_, inner) => with_texts(*inner),
        Array(items) => Array(items.into_iter().map(with_texts).collect()),
        Map(fields) => Map(fields
            .into_iter()
            .map(|(name, value)| (with_texts(name), with_texts(value)))
            .collect()),
        other => other,
    }
}

/// `PROVIDER:VERSION:KEY` of a value that the API server has encrypted.
pub fn encryption_key(value: &[u8]) -> Option<String> {
    let parts = value.strip_prefix(ENCRYPTED)?.split(|byte| *byte == b':');
    Some(parts.take(3).map(text::escape).collect::<Vec<_>>().join(":"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_three_encodings_give_the_same_metadata() {
        let owners = vec![Owner { uid: "o".into(), ..Owner::default() }];
        let expected =
            Metadata { uid: "u".into(), owners, is_terminating: true, ..Metadata::default() };
        for value in [
            &b"k8s\0\x12\x0e\x0a\x0c\x2a\x01u\x4a\x02\x08\x01\x6a\x03\x22\x01o"[..],
            br#"{"metadata":{"uid":"u","deletionTimestamp":"t","ownerReferences":[{"uid":"o"}]}}"#,
            b"\xd9\xd9\xf7\xa1\x48metadata\xa3\x43uid\x41u\x51deletionTimestamp\x41t\x4fownerReferences\x81\xa1\x43uid\x41o",
        ] {
            assert_eq!(Metadata::of(value).as_ref(), Some(&expected), "{value:?}");
        }
        let encrypted = b"k8s:enc:aescbc:v1:key1:\x01:";
        assert_eq!(Metadata::of(encrypted), None);
        assert_eq!(encryption_key(encrypted).unwrap(), "aescbc:v1:key1");
    }
}
