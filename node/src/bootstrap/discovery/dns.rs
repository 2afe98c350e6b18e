//! DNS lookups for discovery: SRV records of a service, and the addresses of hosts.
//!
//! Addresses come from the system's resolver, which also reads `/etc/hosts`. That resolver cannot
//! look up SRV records, so these queries go directly to the name servers in `/etc/resolv.conf`.
//! Tests set `ETCD_TUI_DNS_SERVER=host:port` to use their own server for both, because
//! `resolv.conf` has no ports.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use simple_dns::rdata::{RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use text::order::Order as _;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

/// Timeout of a query to one name server, and how often all of them are tried (the defaults in
/// resolv.conf(5)).
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
const ROUNDS: usize = 2;

/// The host and port in an SRV record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// Without the trailing dot.
    pub host: String,
    pub port: u16,
}

/// An SRV record. The field order makes records sort by priority.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub priority: u16,
    pub target: Target,
    pub weight: u16,
}

/// A client of the system's name servers, or of a single one.
#[derive(Clone)]
pub struct Dns {
    servers: Vec<SocketAddr>,
    /// Whether the system's resolver is used for addresses.
    of_system: bool,
}

impl Dns {
    /// The system's name servers, or `name_server` alone.
    pub fn new(name_server: Option<SocketAddr>) -> Self {
        match name_server {
            Some(server) => Self { servers: vec![server], of_system: false },
            None => {
                let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
                Self { servers: name_servers(&text), of_system: true }
            }
        }
    }

    /// The targets of `_service._tcp.domain`, in the order of priority.
    pub async fn service(&self, service: &str, domain: &str) -> Result<Vec<Target>, String> {
        let records = self.records(service, domain).await?;
        Ok(records.into_iter().map(|record| record.target).collect())
    }

    /// The SRV records of `_service._tcp.domain`, in the order of priority.
    pub async fn records(&self, service: &str, domain: &str) -> Result<Vec<Record>, String> {
        let name = format!("_{service}._tcp.{}", domain.trim_end_matches('.'));
        let mut records = self.lookup(&name, TYPE::SRV, srv_record).await?;
        records.order();
        Ok(records)
    }

    /// The addresses of a host, sorted. `host` may itself be an address.
    pub async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        let host = host.trim_matches(['[', ']']);
        if let Ok(address) = host.parse() {
            return Ok(vec![address]);
        }
        let mut addresses: Vec<IpAddr> = if self.of_system {
            let found = tokio::net::lookup_host((host, 0)).await;
            found.map_err(|error| format!("lookup {host}: {error}"))?.map(|it| it.ip()).collect()
        } else {
            self.lookup(host, TYPE::A, address).await?
        };
        addresses.order();
        addresses.dedup();
        Ok(addresses)
    }

    /// Queries the name servers for records of one type. The first answer is final, even if it says
    /// that the name does not exist.
    async fn lookup<T>(
        &self,
        name: &str,
        kind: TYPE,
        read: fn(&RData) -> Option<T>,
    ) -> Result<Vec<T>, String> {
        let failed = |why: &str| format!("lookup {name}: {why}");
        let id = rand::random();
        let query = query(id, name, kind).map_err(|error| failed(&error))?;
        let mut last = "no name server in /etc/resolv.conf".to_owned();
        for server in (0..ROUNDS).flat_map(|_| &self.servers) {
            let response = match tokio::time::timeout(ANSWER_LIMIT, exchange(*server, &query)).await
            {
                Ok(Ok(response)) => response,
                Ok(Err(error)) => {
                    last = format!("{server}: {error}");
                    continue;
                }
                Err(_) => {
                    last = format!("{server} does not respond");
                    continue;
                }
            };
            match answers(&response, read) {
                Ok(Some(found)) => return Ok(found),
                Ok(None) => return Err(failed("no such host")),
                Err(error) => last = format!("{server}: {error}"),
            }
        }
        Err(failed(&last))
    }
}

/// The `nameserver` lines of a `resolv.conf`.
fn name_servers(text: &str) -> Vec<SocketAddr> {
    text.lines()
        .filter_map(|line| line.strip_prefix("nameserver"))
        .filter_map(|rest| rest.trim().parse::<IpAddr>().ok())
        .map(|address| SocketAddr::new(address, 53))
        .collect()
}

fn query(id: u16, name: &str, kind: TYPE) -> Result<Vec<u8>, String> {
    let mut packet = Packet::new_query(id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(name).map_err(|error| error.to_string())?;
    packet.questions.push(Question::new(name, kind.into(), CLASS::IN.into(), false));
    packet.build_bytes_vec().map_err(|error| error.to_string())
}

/// Sends a query over UDP, and again over TCP if the response was truncated.
async fn exchange(server: SocketAddr, query: &[u8]) -> std::io::Result<Vec<u8>> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    // A connected socket drops packets from other senders.
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut buffer = vec![0; 4096];
    loop {
        let length = socket.recv(&mut buffer).await?;
        let is_ours = length > 2 && buffer[..2] == query[..2];
        let Some(packet) = Packet::parse(&buffer[..length]).ok().filter(|_| is_ours) else {
            continue;
        };
        if !packet.has_flags(PacketFlag::TRUNCATION) {
            buffer.truncate(length);
            return Ok(buffer);
        }
        return exchange_tcp(server, query).await;
    }
}

async fn exchange_tcp(server: SocketAddr, query: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    // A name has at most 255 bytes, so the length of a query fits.
    stream.write_u16(query.len() as u16).await?;
    stream.write_all(query).await?;
    let mut response = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

/// The records in a response that `read` accepts; `None` if the name does not exist.
fn answers<T>(response: &[u8], read: fn(&RData) -> Option<T>) -> Result<Option<Vec<T>>, String> {
    let packet = Packet::parse(response).map_err(|error| error.to_string())?;
    match packet.rcode() {
        RCODE::NoError => {
            let found: Vec<T> = packet.answers.iter().filter_map(|it| read(&it.rdata)).collect();
            Ok(Some(found).filter(|found| !found.is_empty()))
        }
        RCODE::NameError => Ok(None),
        other => Err(format!("response code {other:?}")),
    }
}

fn srv_record(data: &RData) -> Option<Record> {
    let RData::SRV(SRV { priority, weight, port, target }) = data else { return None };
    let target = Target { host: target.to_string(), port: *port };
    Some(Record { priority: *priority, target, weight: *weight })
}

fn address(data: &RData) -> Option<IpAddr> {
    match data {
        RData::A(a) => Some(Ipv4Addr::from(a.address).into()),
        RData::AAAA(aaaa) => Some(Ipv6Addr::from(aaaa.address).into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use simple_dns::ResourceRecord;

    use super::*;

    fn response(code: RCODE, records: Vec<RData<'static>>) -> Vec<u8> {
        let mut packet = Packet::new_reply(7);
        *packet.rcode_mut() = code;
        let name = Name::new_unchecked("_etcd-server._tcp.example.com");
        let records = records.into_iter();
        packet.answers =
            records.map(|data| ResourceRecord::new(name.clone(), CLASS::IN, 60, data)).collect();
        packet.build_bytes_vec_compressed().unwrap()
    }

    fn srv(port: u16) -> RData<'static> {
        RData::SRV(SRV {
            priority: 1,
            weight: 2,
            port,
            target: Name::new_unchecked("a.example.com"),
        })
    }

    #[test]
    fn name_servers_are_read_from_resolv_conf() {
        let text = "search example.com\nnameserver 10.0.0.1\n# nameserver 10.0.0.9\n\
                    nameserver\t2001:db8::1\nnameserver nonsense\noptions ndots:5\n";
        let expected = ["10.0.0.1:53", "[2001:db8::1]:53"].map(|it| it.parse().unwrap());
        assert_eq!(name_servers(text), expected);
    }

    #[test]
    fn records_of_other_types_are_skipped() {
        let both = response(
            RCODE::NoError,
            vec![srv(2380), RData::A(simple_dns::rdata::A { address: 1 })],
        );
        let found = answers(&both, srv_record).unwrap().unwrap();
        let target = Target { host: "a.example.com".into(), port: 2380 };
        assert_eq!(found, [Record { priority: 1, target, weight: 2 }]);
    }

    #[test]
    fn a_missing_name_is_an_answer_and_a_server_failure_is_an_error() {
        assert_eq!(answers(&response(RCODE::NameError, vec![]), srv_record), Ok(None));
        assert_eq!(answers(&response(RCODE::NoError, vec![]), srv_record), Ok(None));
        assert!(answers(&response(RCODE::ServerFailure, vec![]), srv_record).is_err());
        assert!(answers(b"not dns", srv_record).is_err());
    }

    #[tokio::test]
    async fn a_truncated_query_is_repeated_over_tcp() {
        let tcp = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = tcp.local_addr().unwrap();
        let udp = UdpSocket::bind(server).await.unwrap();
        tokio::spawn(async move {
            let mut buffer = [0; 512];
            let (_, from) = udp.recv_from(&mut buffer).await.unwrap();
            let mut packet = Packet::new_reply(u16::from_be_bytes([buffer[0], buffer[1]]));
            packet.set_flags(PacketFlag::TRUNCATION);
            udp.send_to(&packet.build_bytes_vec().unwrap(), from).await.unwrap();
            let (mut stream, _) = tcp.accept().await.unwrap();
            let mut query = vec![0; usize::from(stream.read_u16().await.unwrap())];
            stream.read_exact(&mut query).await.unwrap();
            let full = response(RCODE::NoError, vec![srv(1), srv(2)]);
            stream.write_u16(full.len() as u16).await.unwrap();
            stream.write_all(&full).await.unwrap();
        });
        let found = Dns::new(Some(server)).records("etcd-server", "example.com").await.unwrap();
        assert_eq!(found.len(), 2);
    }
}
