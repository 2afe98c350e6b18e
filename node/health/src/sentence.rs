//! The reason for a state, in one sentence for people: first what is seen, then what it means.

use crate::{Alarm, Facts, Seen, State, Voter, quorum};

/// Names that are listed before the rest is counted.
const NAMES_MAX: usize = 3;

impl Facts {
    pub(crate) fn sentence(&self, state: State) -> String {
        let (total, serving) = (self.voters.len(), self.serving());
        let needed = quorum(total);
        if total == 0 {
            return match state {
                State::WritesRefused => return self.alarm(),
                State::Working => "a quorum responds; the members are not shown to this user",
                _ => "no member has responded yet",
            }
            .to_owned();
        }
        let meaning = match state {
            State::WritesRefused => return self.alarm(),
            State::Working | State::Unknown => return self.unseen_from_here(state),
            State::NoLeader if serving < needed => {
                let unseen = total - serving;
                return format!(
                    "{serving} of {total} voters respond, without a leader: writes fail there; {unseen} cannot be seen from here"
                );
            }
            State::NoLeader => {
                return format!(
                    "{serving} of {total} voters respond; requests wait for an election"
                );
            }
            State::Split => "a second cluster runs beside this one".to_owned(),
            State::NoQuorum => match needed - serving {
                1 => "writes and linearizable reads fail until one more is back".to_owned(),
                more => format!("writes and linearizable reads fail until {more} more are back"),
            },
            State::Healthy | State::Degraded | State::AtRisk => match serving - needed {
                0 if total == 1 => "it has no redundancy".to_owned(),
                0 => "one more loss stops writes".to_owned(),
                1 => "one more may fail".to_owned(),
                more => format!("{more} more may fail"),
            },
        };
        // Without a quorum, none of them serves.
        let verb = if state == State::NoQuorum { "remain" } else { serve(total) };
        format!("{serving} of {total} voters {verb}, quorum is {needed}: {meaning}")
    }

    fn alarm(&self) -> String {
        let is_corrupt = |alarm: &&Alarm| alarm.kind == "CORRUPT";
        let alarm = self.alarms.iter().find(is_corrupt).or(self.alarms.first());
        let Some(Alarm { kind, member }) = alarm else { return String::new() };
        match kind.as_str() {
            "NOSPACE" => format!(
                "the database of {member} is full (alarm NOSPACE): compact, defragment, then \
                 disarm the alarm"
            ),
            "CORRUPT" => format!(
                "the data of {member} differs from another member's (alarm CORRUPT), so the cluster refuses writes"
            ),
            _ => format!("alarm {kind} on {member}: see its log"),
        }
    }

    fn unseen_from_here(&self, state: State) -> String {
        let unseen = |voter: &Voter| match &voter.seen {
            Seen::Unseen(why) => Some((voter.name.clone(), why.clone())),
            // A quorum is proven, so others must serve that seem to be lost.
            Seen::Lost => Some((voter.name.clone(), "no response".to_owned())),
            Seen::Serves => None,
        };
        let unseen: Vec<(String, String)> = self.voters.iter().filter_map(unseen).collect();
        let why = unseen.first().map_or("", |(_, why)| why);
        let names: Vec<&str> = unseen.iter().map(|(name, _)| name.as_str()).collect();
        let names = match names.len() {
            0 => "the others".to_owned(),
            1 => names[0].to_owned(),
            many if many > NAMES_MAX => format!("{many} of {} voters", self.voters.len()),
            many => format!("{} and {}", names[..many - 1].join(", "), names[many - 1]),
        };
        match state {
            State::Working => format!(
                "a quorum responds; {names} cannot be seen from here ({why}), so how many \
                 may fail is not known"
            ),
            _ => format!("{names} cannot be seen from here ({why}), and no read was served"),
        }
    }
}

fn serve(voters: usize) -> &'static str {
    if voters == 1 { "serves" } else { "serve" }
}
