//! What operators do without this program: with etcdctl, etcdutl and a shell.
//!
//! Invariant: it changes neither the saved plans nor the remembered hosts.

use client::members::Member;

use super::etcd::{Data, Host, host_of, member, name};
use super::world::{Warrant, World};
use crate::maintenance::MemberChange;

/// The leader, and the learner that it lists at this host.
fn learner(world: &World, at: usize) -> Option<(usize, Member)> {
    let leader = world.etcd.quorums().pop()?;
    let mut members = world.etcd.log(leader).members.iter();
    let learner = members.find(|member| member.learner && host_of(&member.peer_urls[0]) == at)?;
    Some((leader, learner.clone()))
}

/// Starts a learner that was added, with an empty data directory. The console works without ssh.
pub fn start_learner(world: &mut World, at: usize) {
    if let Some((_, learner)) = learner(world, at)
        && learner.name.is_empty()
        && !world.etcd.hosts[at].is_dead
    {
        world.etcd.hosts[at].unmounted = None;
        world.move_aside(at);
        // No plan can check who leads at this moment.
        let joined =
            world.join(at, learner.id, &Warrant { is_untested: true, ..Warrant::default() });
        world.note(format_args!("by hand: start {}: {joined:?}", name(at)));
    }
}

/// Finishes the addition of a learner, or takes it back.
pub fn settle_learner(world: &mut World, at: usize, promotes: bool) {
    start_learner(world, at);
    let Some((leader, Member { id: member, .. })) = learner(world, at) else { return };
    let change = if promotes && world.etcd.leader_of(at).is_some() {
        MemberChange::Promote { member }
    } else {
        MemberChange::Remove { member }
    };
    let result = world.etcd.change(leader, &change);
    world.note(format_args!("by hand: {change:?}: {result:?}"));
}

/// Adds a voter whose host never comes up.
pub fn add_unstarted_voter(world: &mut World) {
    let etcd = &mut world.etcd;
    let Member { id, peer_urls, .. } = member(etcd.hosts.len(), etcd.new_id(), false);
    etcd.hosts.push(Host { is_dead: true, ..Host::default() });
    etcd.commit(0, None, |log| log.members.push(Member { id, peer_urls, ..Member::default() }));
    world.note("by hand: a voter is added, and never starts");
}

/// Restores the snapshot with the first flags, which gives the first ids. The cluster then takes some
/// writes, and stops again.
pub fn restore(world: &mut World) {
    let mut log = world.snapshot.clone();
    let hosts = 0..log.members.len();
    if hosts.clone().any(|at| world.etcd.hosts[at].is_dead) || !world.etcd.quorums().is_empty() {
        return;
    }
    (log.tip, log.revision) = ((0, 0), 4_000_000_000);
    world.etcd.acknowledged.retain(|write| log.writes.contains(write));
    world.superseded.clear();
    world.kept_off.clear();
    for at in hosts.clone() {
        world.etcd.stop(at);
        let data = Data { member: log.members[at].id, log: log.clone(), ..Data::default() };
        let host = &mut world.etcd.hosts[at];
        (host.data, host.unmounted, host.is_blocked) = (Some(data), None, false);
        world.etcd.start(at);
    }
    (0..3).for_each(|_| world.etcd.tick());
    hosts.for_each(|at| world.etcd.stop(at));
    (world.is_restored, world.faults) = (true, world.faults + 1);
    world.note("by hand: the snapshot is restored, takes writes, and stops");
}
