# The behaviour of Bitnami's chart 12, with scripts of our own. The image names the start script and the user 1001.
# Without the lines that are marked `default`, it has the values of APISIX: no password, and no security context of the container.
# Each installation generates the Secrets `etcd` and `jwt`. The intervals are longer than the chart's, because the node is slow.
apiVersion: v1
kind: ConfigMap
metadata: {name: scripts}
data:
  start: |
    #!/usr/local/bin/sh -e
    say() { printf '\033[38;5;6mchart\033[0m %s\n' "$*"; }
    others=$(printf 'etcd-%d.peers:2379\n' 0 1 2 | grep -v "$POD" | paste -sd,)
    password=$(cat "${ETCD_ROOT_PASSWORD_FILE:-/dev/null}")
    export ETCDCTL_DIAL_TIMEOUT=15s ETCDCTL_COMMAND_TIMEOUT=15s
    ask_others() { etcdctl --endpoints="$others" ${password:+--user=root:$password} "$@"; }
    start_hidden() { etcd >/tmp/hidden.log 2>&1 & }
    stop_hidden() { kill $! || true; wait; }
    join_anew() {
        say "joining as a new member"
        old=$(ask_others member list | grep "$ETCD_INITIAL_ADVERTISE_PEER_URLS" | cut -d, -f1)
        [ -z "$old" ] || ask_others member remove "$old"
        until ask_others member add "$POD" --peer-urls="$ETCD_INITIAL_ADVERTISE_PEER_URLS"; do sleep 10; done
        export ETCD_INITIAL_CLUSTER_STATE=existing
    }

    say "asking the other members"
    if [ -z "$(ls -A "$ETCD_DATA_DIR" 2>/dev/null)" ]; then
        if ask_others endpoint health >/dev/null; then join_anew; else say "bootstrapping"; fi
    elif ask_others endpoint health >/dev/null; then
        say "trying whether this is still a member"
        chmod -R 700 "$ETCD_DATA_DIR" || true
        : >/tmp/hidden.log
        start_hidden
        # After a panic, none of these lines comes.
        refused='permanently removed|ID mismatch'
        until grep -qE "established TCP streaming|$refused" /tmp/hidden.log; do sleep 2; done
        stop_hidden
        if grep -qE "$refused" /tmp/hidden.log; then rm -rf "$ETCD_DATA_DIR" && join_anew; fi
        export ETCD_INITIAL_CLUSTER_STATE=existing
    else
        say "the other members do not respond"
    fi
    if [ -n "$password" ] && [ "$POD" = etcd-0 ]; then
        say "enabling authentication"
        start_hidden
        for _ in 1 2 3 4 5 6 7 8 9 10 11 12; do
            case $(etcdctl auth status 2>&1) in
            *"Status: false"*) etcdctl user add "root:$password" && etcdctl user grant-role root root && etcdctl auth enable ;;
            *"Status: true"* | *"user name"*) break ;;
            *) sleep 5 ;;
            esac
        done
        stop_hidden
    fi
    exec etcd
  probe: |
    #!/usr/local/bin/sh
    password=$(cat "${ETCD_ROOT_PASSWORD_FILE:-/dev/null}")
    exec etcdctl --dial-timeout=20s --command-timeout=20s ${password:+--user=root:$password} endpoint health
---
apiVersion: v1
kind: Service
metadata: {name: peers}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: etcd}, ports: [{port: 2380}]}
---
apiVersion: v1
kind: Service
metadata: {name: clients}
spec: {selector: {app: etcd}, ports: [{port: 2379}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: etcd}
spec: {minAvailable: 51%, selector: {matchLabels: {app: etcd}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  serviceName: peers
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  template:
    metadata: {labels: {app: etcd, app.kubernetes.io/managed-by: Helm}}
    spec:
      automountServiceAccountToken: false
      securityContext: {fsGroup: 1001, fsGroupChangePolicy: Always}
      volumes:
      - {name: scripts, configMap: {name: scripts, defaultMode: 0755}}
      - {name: scratch, emptyDir: {}}
      - {name: jwt, secret: {secretName: jwt, defaultMode: 0400}}
      - {name: password, projected: {sources: [{secret: {name: etcd}}]}} # default
      containers:
      - name: etcd
        image: localhost/scripted:3.7.4
        securityContext: {runAsUser: 1001, runAsGroup: 1001, runAsNonRoot: true, readOnlyRootFilesystem: true, seLinuxOptions: {}, # default
          allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}} # default
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: GODEBUG, value: asyncpreemptoff=1}
        - {name: BITNAMI_DEBUG, value: "false"}
        - {name: ETCD_DISASTER_RECOVERY, value: "no"}
        - {name: ETCD_ROOT_PASSWORD_FILE, value: /secrets/etcd-root-password} # default
        - {name: ETCD_AUTH_TOKEN, value: "jwt,priv-key=/token/jwt-token.pem,sign-method=RS256,ttl=10m"}
        - {name: ETCD_NAME, value: $(POD)}
        - {name: ETCD_DATA_DIR, value: /volume/data}
        - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
        - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
        - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(POD).peers:2379,http://clients:2379"}
        - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(POD).peers:2380"}
        - {name: ETCD_INITIAL_CLUSTER, value: "etcd-0=http://etcd-0.peers:2380,etcd-1=http://etcd-1.peers:2380,etcd-2=http://etcd-2.peers:2380"}
        - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: etcd-cluster-k8s}
        - {name: ETCD_BCRYPT_COST, value: "4"}
        - {name: ETCD_HEARTBEAT_INTERVAL, value: "700"}
        - {name: ETCD_ELECTION_TIMEOUT, value: "7000"}
        readinessProbe: {exec: {command: [/scripts/probe]}, initialDelaySeconds: 30, periodSeconds: 30, timeoutSeconds: 30}
        livenessProbe: {httpGet: {path: /livez, port: 2379}, initialDelaySeconds: 60, periodSeconds: 30, timeoutSeconds: 20, failureThreshold: 5}
        volumeMounts:
        - {name: data, mountPath: /volume}
        - {name: scripts, mountPath: /scripts}
        - {name: scratch, mountPath: /tmp, subPath: tmp}
        - {name: jwt, mountPath: /token/, readOnly: true}
        - {name: password, mountPath: /secrets} # default
