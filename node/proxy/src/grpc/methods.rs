//! Paths of the gRPC methods whose requests the proxy rewrites or sends itself.

pub const RANGE: &str = "/etcdserverpb.KV/Range";
pub const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
pub const PUT: &str = "/etcdserverpb.KV/Put";
pub const DELETE_RANGE: &str = "/etcdserverpb.KV/DeleteRange";
pub const TXN: &str = "/etcdserverpb.KV/Txn";
pub const WATCH: &str = "/etcdserverpb.Watch/Watch";
pub const LEASE_GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
pub const LEASE_KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
pub const TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";
pub const MEMBER_LIST: &str = "/etcdserverpb.Cluster/MemberList";
pub const LOCK: &str = "/v3lockpb.Lock/Lock";
pub const UNLOCK: &str = "/v3lockpb.Lock/Unlock";
pub const CAMPAIGN: &str = "/v3electionpb.Election/Campaign";
pub const PROCLAIM: &str = "/v3electionpb.Election/Proclaim";
pub const LEADER: &str = "/v3electionpb.Election/Leader";
pub const OBSERVE: &str = "/v3electionpb.Election/Observe";
pub const RESIGN: &str = "/v3electionpb.Election/Resign";
