//! The user and the SELinux level of a member's container, which its utility pod must share. Pure.
//!
//! Both are observed, because a pod's description need not show them: the image may set the user, and the runtime gives
//! each pod a level of its own. A pod with another level would relabel the volume, and so lock the member out.

use serde_json::{Value, json};

use super::Pod;

/// Prints the label of the shell, which all containers of its pod share.
pub const PRINT_LABEL: &str = r#"echo "Label: $(cat /proc/self/attr/current 2>/dev/null)""#;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub user: u64,
    pub group: u64,
    /// `None` unless SELinux separates the pods.
    pub level: Option<String>,
}

impl Identity {
    /// Reads `/proc/PID/status`, followed by the output of [`PRINT_LABEL`].
    pub fn parse(output: &str) -> Option<Self> {
        let number = |name| field(output, name)?.split_whitespace().next()?.parse().ok();
        field(output, "Label:")?;
        Some(Self { user: number("Uid:")?, group: number("Gid:")?, level: level_in(output) })
    }

    /// The security context of the member's container, for a container with another image or in another pod.
    pub fn security_context(&self, pod: &Pod) -> Value {
        let mut context = pod.container["securityContext"].clone();
        context["runAsUser"] = json!(self.user);
        context["runAsGroup"] = json!(self.group);
        if let Some(level) = &self.level {
            context["seLinuxOptions"] = setting(pod, "seLinuxOptions").clone();
            context["seLinuxOptions"]["level"] = json!(level);
        }
        context
    }

    /// One that the pod's admission rules allow, for containers that mount no volume of the member.
    pub fn admissible(pod: &Pod) -> Self {
        const NOBODY: u64 = 65534;
        let fallback = if *setting(pod, "runAsNonRoot") == true { NOBODY } else { 0 };
        Self {
            user: setting(pod, "runAsUser").as_u64().unwrap_or(fallback),
            group: setting(pod, "runAsGroup").as_u64().unwrap_or(0),
            level: None,
        }
    }
}

fn field<'a>(output: &'a str, name: &str) -> Option<&'a str> {
    output.lines().find_map(|line| line.strip_prefix(name))
}

/// The level of a label such as `system_u:system_r:container_t:s0:c1,c2`. Only categories separate pods.
pub fn level_in(output: &str) -> Option<String> {
    let level = field(output, "Label:")?.trim_matches([' ', '\0']).splitn(4, ':').nth(3)?;
    if level.starts_with('s') && level.contains(":c") { Some(level.to_owned()) } else { None }
}

/// That of the container takes the place of the pod's.
fn setting<'a>(pod: &'a Pod, name: &str) -> &'a Value {
    pod.container["securityContext"].get(name).unwrap_or(&pod.json["spec"]["securityContext"][name])
}

/// Whether every pod with its security context has the same level.
pub fn has_fixed_level(pod: &Pod) -> bool {
    setting(pod, "seLinuxOptions")["level"].is_string()
}
