//! Permission check in front of all gRPC services, driven by the table [`crate::rpc_methods`].

use http::Request;
use tonic::Status;

use super::Service;
use super::credentials::Credentials;
use crate::rpc_errors::to_status;
use crate::rpc_methods::{Permission, RpcMethod};

/// The permission that a request requires, and its credentials.
pub struct AccessCheck {
    permission: Permission,
    credentials: Credentials,
}

/// The check for a request; `None` if its method requires no permission, or if its handler checks
/// the content.
pub fn access_check<B>(method: &RpcMethod, request: &Request<B>) -> Option<AccessCheck> {
    let permission = method.permission;
    if matches!(permission, Permission::Open | Permission::ByContent) {
        return None;
    }
    let credentials = Credentials::of(request.headers(), request.extensions());
    Some(AccessCheck { permission, credentials })
}

impl Service {
    /// Refuses a request whose user lacks the method's permission.
    pub async fn authorize(&self, check: AccessCheck) -> Result<(), Status> {
        if !self.auth_enabled() {
            return Ok(());
        }
        let caller = self.identify(&check.credentials).await?;
        let state = self.member.state.read();
        let verdict = match check.permission {
            Permission::Admin => state.auth.is_admin(&caller),
            _ => state.auth.is_authenticated(&caller),
        };
        verdict.map_err(to_status)
    }
}
