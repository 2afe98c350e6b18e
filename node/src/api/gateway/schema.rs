//! Converts messages between JSON and protobuf with the descriptors of the `.proto` files.
//!
//! This is protobuf's JSON mapping with the options that etcd uses: field names as in the `.proto`
//! files (input may use camelCase, too), 64-bit numbers as strings, bytes in base64; unset fields
//! are omitted and unknown ones ignored.

use std::sync::LazyLock;

use bytes::{Buf as _, Bytes};
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost::{DecodeError, Message as _};
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor,
    SerializeOptions,
};
use tonic::Status;

use super::json;

/// Larger responses are converted in parts of about this size.
const PART_BYTES: usize = 64 << 10;
/// Longest error text about a request.
const ERROR_BYTES_MAX: usize = 1 << 10;

/// Created by the first gateway request: most members never get one.
static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::new);

/// The descriptors of all services.
pub struct Schema {
    pool: DescriptorPool,
}

/// The shared instance.
pub fn schema() -> &'static Schema {
    &SCHEMA
}

impl Schema {
    pub(super) fn new() -> Self {
        // The build generates the descriptors; a test checks that they can be decoded.
        let pool = DescriptorPool::decode(proto::DESCRIPTORS).unwrap_or_default();
        Self { pool }
    }

    #[cfg(test)]
    pub fn pool(&self) -> &DescriptorPool {
        &self.pool
    }

    /// Finds a method by its path without the leading slash.
    pub fn method(&self, path: &str) -> Option<MethodDescriptor> {
        let (service, name) = path.split_once('/')?;
        let service = self.pool.get_service_by_name(service)?;
        service.methods().find(|method| method.name() == name)
    }
}

/// Encodes a request from its JSON.
pub fn from_json(message: MessageDescriptor, json: &[u8]) -> Result<Bytes, Status> {
    let object = json::read(json, &message).map_err(|error| invalid_json(&error))?;
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let message = DynamicMessage::deserialize_with_options(message, object, &options)
        .map_err(|error| invalid_json(&error))?;
    Ok(message.encode_to_vec().into())
}

/// The library's error texts quote the input, which may be megabytes long.
fn invalid_json(error: &dyn std::fmt::Display) -> Status {
    let mut text = format!("proto: {error}");
    if text.len() > ERROR_BYTES_MAX {
        text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
        text.push_str("...");
    }
    Status::invalid_argument(text)
}

/// Converts a response to JSON.
///
/// The parsed form of a message takes many times the memory of its encoding, so long lists are
/// converted in parts.
pub fn to_json(message: MessageDescriptor, encoded: Bytes) -> Result<Vec<u8>, Status> {
    if encoded.len() <= PART_BYTES {
        return whole_to_json(message, encoded);
    }
    // Base64 turns three bytes into four.
    let mut json = Vec::with_capacity(encoded.len() / 2 * 3);
    json.push(b'{');
    let mut last = None;
    let parts = Parts { message: &message, rest: encoded };
    for part in parts {
        let (number, part) = part.map_err(|error| broken(&error))?;
        let part = whole_to_json(message.clone(), part)?;
        let fields = &part[1..part.len() - 1];
        let name = message.get_field(number).map(|field| format!("\"{}\":[", field.name()));
        let items = name.and_then(|name| fields.strip_prefix(name.as_bytes()));
        match items {
            Some(items) if last == Some(number) => {
                // Continue the list: remove its closing bracket.
                json.pop();
                json.push(b',');
                json.extend_from_slice(items);
            }
            _ if fields.is_empty() => continue,
            _ => {
                if json.len() > 1 {
                    json.push(b',');
                }
                json.extend_from_slice(fields);
            }
        }
        last = Some(number);
    }
    json.push(b'}');
    Ok(json)
}

fn broken(error: &dyn std::fmt::Display) -> Status {
    Status::internal(error.to_string())
}

fn whole_to_json(message: MessageDescriptor, encoded: Bytes) -> Result<Vec<u8>, Status> {
    let message = DynamicMessage::decode(message, encoded).map_err(|error| broken(&error))?;
    let options = SerializeOptions::new().use_proto_field_name(true);
    let mut json = serde_json::Serializer::new(Vec::new());
    message.serialize_with_options(&mut json, &options).map_err(|error| broken(&error))?;
    Ok(json.into_inner())
}

/// Splits an encoded message between its fields. Each part holds one field, or as many elements of
/// a repeated field as reach [`PART_BYTES`]; the elements of a repeated field are adjacent in
/// messages of our services.
struct Parts<'a> {
    message: &'a MessageDescriptor,
    rest: Bytes,
}

impl Parts<'_> {
    fn part(&mut self) -> Result<(u32, Bytes), DecodeError> {
        let mut behind = self.rest.clone();
        let (number, wire_type) = decode_key(&mut behind)?;
        skip_field(wire_type, number, &mut behind, DecodeContext::default())?;
        let is_list = self.message.get_field(number).is_some_and(|field| field.is_list());
        while behind.has_remaining() {
            let mut next = behind.clone();
            let (other, wire_type) = decode_key(&mut next)?;
            if other != number || (is_list && self.rest.len() - behind.len() >= PART_BYTES) {
                break;
            }
            skip_field(wire_type, other, &mut next, DecodeContext::default())?;
            behind = next;
        }
        let part = self.rest.split_to(self.rest.len() - behind.len());
        Ok((number, part))
    }
}

impl Iterator for Parts<'_> {
    type Item = Result<(u32, Bytes), DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.rest.has_remaining().then(|| self.part())
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb as pb;

    use super::*;

    fn message(name: &str) -> MessageDescriptor {
        schema().pool.get_message_by_name(name).unwrap()
    }

    fn range(json: &str) -> Result<pb::RangeRequest, Status> {
        let encoded = from_json(message("etcdserverpb.RangeRequest"), json.as_bytes())?;
        Ok(pb::RangeRequest::decode(encoded).unwrap())
    }

    #[test]
    fn the_descriptors_can_be_decoded() {
        assert!(DescriptorPool::decode(proto::DESCRIPTORS).unwrap().services().len() > 5);
        let watch = schema().method("etcdserverpb.Watch/Watch").unwrap();
        assert!(watch.is_client_streaming() && watch.is_server_streaming());
        assert!(schema().method("etcdserverpb.Watch/Nothing").is_none());
        assert!(schema().method("etcdserverpb.Nothing/Watch").is_none());
        assert!(schema().method("Watch").is_none());
    }

    #[test]
    fn input_is_parsed_like_etcds() {
        for json in [
            r#"{"key":"YQ==","limit":"7","sort_order":"DESCEND","keys_only":true}"#,
            r#"{"key":"YQ","limit":7,"sortOrder":2,"keysOnly":true,"nosuch":{"a":[1]}}"#,
            r#"{"limit":7.0,"sort_order":"DESCEND","keysOnly":true,"key":"YQ==","revision":null}"#,
        ] {
            let request = range(json).unwrap();
            assert_eq!((&request.key[..], request.limit), (&b"a"[..], 7), "{json}");
            assert_eq!((request.sort_order, request.keys_only), (2, true), "{json}");
        }
        // Both base64 alphabets, and enum values that only a later etcd knows.
        for json in [r#"{"key":"+/8="}"#, r#"{"key":"-_8","sort_order":"BOGUS"}"#] {
            assert_eq!(&range(json).unwrap().key[..], b"\xfb\xff", "{json}");
        }
        assert_eq!(range(r#"{"sort_order":77}"#).unwrap().sort_order, 77);
    }

    #[test]
    fn invalid_json_is_an_invalid_argument() {
        for json in [
            r#"{"key":"a b"}"#,
            r#"{"key":5}"#,
            r#"{"limit":1.5}"#,
            r#"{"limit":"x"}"#,
            r#"{"limit":"9223372036854775808"}"#,
            r#"{"keys_only":"true"}"#,
            r#"{"key":["YQ=="]}"#,
            "[]",
            "null",
            "{",
        ] {
            let error = range(json).expect_err(json);
            assert_eq!(error.code(), tonic::Code::InvalidArgument, "{json}");
        }
        let txn = |json: &str| from_json(message("etcdserverpb.TxnRequest"), json.as_bytes());
        txn(r#"{"success":[{"request_put":{},"request_range":{}}]}"#).expect_err("two of one");
        let nested = |depth: usize| {
            let (open, close) = (r#"{"success":[{"request_txn":"#, "}]}");
            txn(&format!("{}{{}}{}", open.repeat(depth), close.repeat(depth)))
        };
        nested(20).unwrap();
        nested(100_000).expect_err("no end of nesting");
    }

    #[test]
    fn output_has_etcds_names_and_omits_unset_fields() {
        let header = Some(pb::ResponseHeader {
            cluster_id: u64::MAX,
            member_id: 1,
            revision: -1,
            raft_term: 0,
        });
        let kv = proto::mvccpb::KeyValue {
            key: Bytes::from_static(b"\xfb\xff<"),
            create_revision: 1 << 60,
            ..Default::default()
        };
        let response = pb::RangeResponse { header, kvs: vec![kv], more: true, count: 0 };
        let encoded = response.encode_to_vec().into();
        let json = to_json(message("etcdserverpb.RangeResponse"), encoded).unwrap();
        assert_eq!(
            String::from_utf8(json).unwrap(),
            concat!(
                r#"{"header":{"cluster_id":"18446744073709551615","member_id":"1","revision":"-1"},"#,
                r#""kvs":[{"key":"+/88","create_revision":"1152921504606846976"}],"more":true}"#
            )
        );
        let member = pb::Member { id: 7, peer_ur_ls: vec!["x".into()], ..Default::default() };
        let json = to_json(message("etcdserverpb.Member"), member.encode_to_vec().into()).unwrap();
        assert_eq!(String::from_utf8(json).unwrap(), r#"{"ID":"7","peerURLs":["x"]}"#);
        let alarm = pb::AlarmMember { member_id: 7, alarm: 1 };
        let json = to_json(message("etcdserverpb.AlarmMember"), alarm.encode_to_vec().into());
        assert_eq!(
            String::from_utf8(json.unwrap()).unwrap(),
            r#"{"memberID":"7","alarm":"NOSPACE"}"#
        );
    }

    #[test]
    fn a_response_in_parts_is_the_same_json() {
        let kv = |number: i64| proto::mvccpb::KeyValue {
            key: vec![7; 100].into(),
            mod_revision: number,
            ..Default::default()
        };
        for (count, more) in [(0, false), (1, true), (2000, true), (5000, false)] {
            let header = Some(pb::ResponseHeader { revision: 1, ..Default::default() });
            let kvs = (0..count).map(kv).collect();
            let response = pb::RangeResponse { header, kvs, more, count };
            let encoded = Bytes::from(response.encode_to_vec());
            let of_range = || message("etcdserverpb.RangeResponse");
            let whole = whole_to_json(of_range(), encoded.clone()).unwrap();
            assert!(to_json(of_range(), encoded).unwrap() == whole, "{count}");
        }
        let keys = vec![Bytes::from(vec![1; 40]); 3000];
        let response = pb::LeaseTimeToLiveResponse { id: 3, keys, ..Default::default() };
        let encoded = Bytes::from(response.encode_to_vec());
        let of_lease = || message("etcdserverpb.LeaseTimeToLiveResponse");
        let whole = whole_to_json(of_lease(), encoded.clone()).unwrap();
        assert!(to_json(of_lease(), encoded).unwrap() == whole);
    }

    #[test]
    fn an_error_does_not_repeat_a_whole_request() {
        let error = range(&format!(r#"{{"limit":"{}"}}"#, "é".repeat(1_000_000))).unwrap_err();
        assert!(error.message().len() < 2 * ERROR_BYTES_MAX, "{}", error.message().len());
    }
}
