//! Generates random auth requests, sent as various users.
//!
//! It skips requests that etcd accepts only through a security hole ([`without_security_holes`]).
//! Our node refuses them, so the data would diverge.

use proto::authpb::permission::Type;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;
use rand::Rng as _;

use crate::differential::generate::Generator;
use crate::differential::step::Step;
use crate::differential::users::{Users, Who, right, user};

const USERS: &[&str] = &["root", "alice", "bob", "carol"];
const ROLES: &[&str] = &["root", "r1", "r2", "r3"];
const PASSWORDS: &[&str] = &["pw", "other"];
const NONSENSE: &[&str] = &["nonsense", "x.1", ".", "nonsense.notanumber", "Bearer nonsense"];

impl Generator {
    /// The next request of a run with users.
    pub fn next_with_users(&mut self) -> Step {
        if self.planned.is_empty() && (self.one_in(60) || std::mem::take(&mut self.fresh)) {
            self.plan_permissions();
        }
        if let Some(step) = self.planned.pop_front() {
            return step;
        }
        let who = match self.random.random_range(0..12) {
            0 => Who::Nobody,
            1 => Who::Nonsense(self.pick(NONSENSE)),
            2..5 => Who::User("root"),
            5..8 => Who::User("alice"),
            _ => Who::User(self.pick(USERS)),
        };
        let is_root = who == Who::User("root");
        let step = match self.random.random_range(0..100) {
            0..35 => Step::Users(self.about_users(is_root)),
            35..55 => Step::Range(self.range()),
            55..65 => Step::Put(self.put()),
            65..72 => Step::Delete(self.delete()),
            72..86 => Step::Txn(self.txn(if is_root { 0 } else { 9 })),
            86..92 => self.watch_for_users(),
            _ => self.request_with_permission(is_root),
        };
        if let Step::Users(Users::Grant(..) | Users::Revoke(..) | Users::DeleteRole(_)) = &step {
            // In our node a change of a user's roles invalidates the user's tokens, unlike in etcd.
            self.plan_log_ins();
        }
        Step::As(who, Box::new(without_security_holes(step, is_root)))
    }

    /// Logs all users in again.
    fn plan_log_ins(&mut self) {
        for name in USERS {
            for password in PASSWORDS {
                let log_in = Step::Users(Users::LogIn(name, password));
                self.planned.push_back(Step::As(Who::Nobody, Box::new(log_in)));
            }
        }
    }

    /// Restores users, roles and permissions, and logs all users in.
    fn plan_permissions(&mut self) {
        let root = |users| Step::As(Who::User("root"), Box::new(Step::Users(users)));
        let mut plan: Vec<Step> = Vec::new();
        for name in USERS {
            plan.push(root(user(name, Some("pw"))));
        }
        plan.extend(ROLES.iter().map(|role| root(Users::AddRole(role))));
        plan.push(root(Users::Grant("root", "root")));
        plan.push(root(Users::Grant("alice", "r1")));
        plan.push(root(Users::Grant("bob", "r2")));
        plan.push(Step::As(Who::Nobody, Box::new(Step::Users(Users::Enable))));
        self.planned.extend(plan);
        self.plan_log_ins();
        for _ in 0..4 {
            let granted = root(self.grant_permission());
            self.planned.push_back(granted);
        }
    }

    fn grant_permission(&mut self) -> Users {
        let role = self.pick(ROLES);
        let kind = self.pick(&[Type::Read, Type::Write, Type::Readwrite]);
        let (key, end) = (self.key(), self.end());
        // etcd does not find the permission to replace if another one for the same key comes first.
        let end = self.ends.entry((role, key.clone())).or_insert(end).clone();
        // etcd 3.5.1 accepts permissions for an empty range or an empty key.
        let wrong = key.is_empty() || !end.is_empty() && end[..] != [0] && end <= key;
        if wrong && !self.reference.refuses_empty_permissions {
            return Users::Roles;
        }
        if self.one_in(30) {
            return Users::GrantPermission(role, None);
        }
        Users::GrantPermission(role, Some(right(kind, key, end)))
    }

    fn about_users(&mut self, is_root: bool) -> Users {
        let name = self.pick(USERS);
        let role = self.pick(ROLES);
        match self.random.random_range(0..40) {
            0 => Users::Enable,
            1 if self.reference.checks_all_permissions && self.one_in(4) => Users::Disable,
            1 | 2 => Users::Status,
            3..11 => {
                let name = if self.one_in(20) { self.pick(&["nobody", ""]) } else { name };
                let password = if self.one_in(4) { self.pick(PASSWORDS) } else { "pw" };
                Users::LogIn(name, password)
            }
            11 => user(self.pick(&["carol", "bob", ""]), Some("pw")),
            12 => user(self.pick(&["carol", "dave"]), None),
            13 | 14 => Users::Get(name),
            15 => Users::List,
            16 => Users::Delete(self.pick(&["carol", "dave", "nobody"])),
            17 if is_root && self.one_in(3) => Users::Delete("root"),
            17 => Users::Get("nobody"),
            18 | 19 => {
                let name = self.pick(&["carol", "bob", "nobody"]);
                Users::ChangePassword(name, self.pick(PASSWORDS))
            }
            20 | 21 => Users::Grant(name, role),
            22 => Users::Grant(self.pick(&["nobody", "bob"]), self.pick(&["nosuch", "r3"])),
            23 | 24 => Users::Revoke(name, role),
            25 => Users::AddRole(self.pick(&["r3", "r2", ""])),
            // Before etcd 3.6 the response for root contained only granted permissions.
            26 if self.reference.checks_all_permissions => Users::GetRole("root"),
            26..28 => Users::GetRole(self.pick(&["r1", "r2", "r3", "nosuch"])),
            28 => Users::Roles,
            29 => Users::DeleteRole(self.pick(&["r3", "nosuch", "root"])),
            30..32 => Users::RevokePermission(role, self.key(), self.end()),
            _ => self.grant_permission(),
        }
    }

    fn watch_for_users(&mut self) -> Step {
        let mut request = self.new_watch();
        request.watch_id = 0;
        request.filters.retain(|filter| *filter >= 0);
        Step::WatchOnce(request)
    }

    fn request_with_permission(&mut self, is_root: bool) -> Step {
        let all = is_root || self.reference.checks_all_permissions;
        match self.random.random_range(0..8) {
            0 if self.reference.has_hashkv_path => Step::HashKv(0),
            1 if all => Step::Defragment,
            2 if all => Step::MoveLeader(7),
            3 => Step::MemberRemove(7),
            4 if is_root => Step::MemberList,
            5 if is_root => Step::Alarms,
            6 if is_root => Step::Compact(self.compact()),
            _ if all => self.lease(),
            _ => Step::Users(Users::Get("alice")),
        }
    }
}

/// Changes a request that the compared releases wrongly accept from users other than root.
fn without_security_holes(mut step: Step, is_root: bool) -> Step {
    if is_root {
        return step;
    }
    match &mut step {
        Step::Txn(txn) => {
            for op in txn.success.iter_mut().chain(&mut txn.failure) {
                without_hole(op);
            }
            for compare in &mut txn.compare {
                forwards(&compare.key, &mut compare.range_end);
            }
        }
        Step::Range(range) => forwards(&range.key, &mut range.range_end),
        Step::Delete(delete) => forwards(&delete.key, &mut delete.range_end),
        // These releases require no permission for leases.
        Step::Grant(_)
        | Step::GrantAndRevoke(_)
        | Step::Revoke(_)
        | Step::Leases
        | Step::KeepAlive(_) => return Step::Status,
        // These releases treat it as a range that ends before the first key.
        Step::WatchOnce(request) if request.range_end == b"\0"[..] => request.range_end.clear(),
        _ => {}
    }
    step
}

/// A range that ends before it starts is empty, and etcd lets every user request it.
fn forwards(key: &[u8], range_end: &mut bytes::Bytes) {
    if range_end[..] != [0] && range_end[..] <= *key {
        range_end.clear();
    }
}

fn without_hole(op: &mut pb::RequestOp) {
    match &mut op.request {
        // These releases require no permission for the previous value and the lease of a put.
        Some(Request::RequestPut(put)) => (put.prev_kv, put.lease) = (false, 0),
        Some(Request::RequestRange(range)) => forwards(&range.key, &mut range.range_end),
        Some(Request::RequestDeleteRange(delete)) => forwards(&delete.key, &mut delete.range_end),
        Some(Request::RequestTxn(_)) => op.request = None,
        None => {}
    }
}
