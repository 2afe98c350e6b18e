//! Limits of client connections, and access over HTTP.

use node::config::Http;

use crate::etcd_flags::FlagError;
use crate::etcd_flags::syntax::Settings;
use crate::etcd_flags::table::{Section, boolean, duration, number, text};

pub const SECTION: Section = Section {
    title: "Connections and HTTP",
    flags: &[
        number(
            "max-concurrent-streams",
            "4294967295",
            "Maximum of open calls of a connection (the default and 0: 30,000).",
        ),
        duration(
            "grpc-keepalive-min-time",
            "5s",
            "Minimum interval of client pings; faster clients are disconnected.",
        ),
        duration("grpc-keepalive-interval", "2h", "Interval of pings to clients (0: none)."),
        duration("grpc-keepalive-timeout", "20s", "Timeout for the response to a ping."),
        text("cors", "*", "Allowed origins of web pages (*: any, but no WebSockets)."),
        text(
            "host-whitelist",
            "*",
            "Allowed host names in HTTP requests without TLS (* or empty: any).",
        ),
        boolean(
            "enable-pprof",
            "false",
            "Serve CPU profiles at the client URL below /debug/pprof/.",
        ),
    ],
};

pub fn build(settings: &Settings) -> Result<Http, FlagError> {
    let streams_max: u32 = settings.number("max-concurrent-streams")?;
    Ok(Http {
        cors: settings.list("cors"),
        host_whitelist: settings.list("host-whitelist"),
        // As in etcd, debug logging enables profiles.
        profiles: settings.boolean("enable-pprof")? || settings.text("log-level") == "debug",
        print_authority: false,
        ping_interval_min: settings.duration("grpc-keepalive-min-time")?,
        ping_interval: settings.duration("grpc-keepalive-interval")?,
        ping_timeout: settings.duration("grpc-keepalive-timeout")?,
        // As in Go's server, 0 is no limit.
        streams_max: if streams_max == 0 { u32::MAX } else { streams_max },
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::etcd_flags::testing::options;

    #[test]
    fn etcds_defaults() {
        let http = options(&[]).unwrap().http;
        assert_eq!(http.ping_interval_min, Duration::from_secs(5));
        assert_eq!(http.ping_interval, Duration::from_secs(7_200));
        assert_eq!(http.ping_timeout, Duration::from_secs(20));
        assert_eq!(http.streams_max, u32::MAX);
        assert!(!http.profiles);
        assert_eq!(
            (&http.cors[..], &http.host_whitelist[..]),
            (&["*".into()][..], &["*".into()][..])
        );
    }

    #[test]
    fn profiles_are_served_with_the_flag_or_with_debug_logs() {
        for word in ["--enable-pprof", "--log-level=debug"] {
            assert!(options(&[word]).unwrap().http.profiles, "{word}");
        }
        assert!(!options(&["--enable-pprof=false"]).unwrap().http.profiles);
    }
}
