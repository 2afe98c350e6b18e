//! The key ranges that the user may read, from the permissions of the user's roles.
//!
//! They are requested only after a read was denied.

use crate::Pool;
use crate::key_range::{KeyRange, merge};
use proto::authpb::permission::Type;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::{AuthRoleGetRequest, AuthUserGetRequest};
use std::time::Duration;

const ANSWER_WITHIN: Duration = Duration::from_secs(4);
/// The role with all permissions.
const ROOT: &str = "root";

/// The ranges that the roles permit; `None` if they are unknown or if all keys are permitted.
pub async fn readable(pool: &Pool) -> Option<Vec<KeyRange>> {
    let name = pool.user_name()?;
    let (_, channel) = pool.best().into_iter().next()?;
    let mut client = AuthClient::new(channel);
    let user =
        pool.within(ANSWER_WITHIN, client.user_get(AuthUserGetRequest { name })).await.ok()?;
    let mut ranges = Vec::new();
    for role in user.roles {
        if role == ROOT {
            return None;
        }
        let role =
            pool.within(ANSWER_WITHIN, client.role_get(AuthRoleGetRequest { role })).await.ok()?;
        let reads = role.perm.iter().filter(|permission| permission.perm_type() != Type::Write);
        ranges.extend(reads.map(|it| KeyRange::of_permission(&it.key, &it.range_end)));
    }
    Some(merge(ranges))
}
