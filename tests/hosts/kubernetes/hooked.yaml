# The behaviour of Bitnami's chart before 11: variables, a start script, no root, a late readiness probe, and a hook
# that removes the member whenever its container stops. The scripts are an imitation.
apiVersion: v1
kind: ConfigMap
metadata: {name: scripts}
data:
  start: |
    #!/usr/local/bin/sh -e
    if grep -qs removed /volume/left; then
        rm -rf "$ETCD_DATA_DIR"
        until etcdctl member add "$POD" --peer-urls="$ETCD_INITIAL_ADVERTISE_PEER_URLS" --endpoints="$(/scripts/others)"; do sleep 3; done
        rm /volume/left
        export ETCD_INITIAL_CLUSTER_STATE=existing
    fi
    exec etcd
  leave: |
    #!/usr/local/bin/sh
    etcdctl member remove "$(etcdctl member list | grep "$POD" | cut -d, -f1)" --endpoints="$(/scripts/others)" >/volume/left
  others: |
    #!/usr/local/bin/sh
    printf 'etcd-%d.peers:2379\n' 0 1 2 | grep -v "$POD" | paste -sd,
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
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {app: etcd}}
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  template:
    metadata: {labels: {app: etcd, app.kubernetes.io/managed-by: Helm}}
    spec:
      securityContext: {fsGroup: 1001, runAsUser: 1001, runAsNonRoot: true}
      volumes: [{name: scripts, configMap: {name: scripts, defaultMode: 0755}}]
      containers:
      - name: etcd
        image: localhost/scripted:3.7.4
        command: [/scripts/start]
        securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: ETCD_NAME, value: $(POD)}
        - {name: ETCD_DATA_DIR, value: /volume/data}
        - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
        - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
        - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(POD).peers:2379,http://clients:2379"}
        - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(POD).peers:2380"}
        - {name: ETCD_INITIAL_CLUSTER, value: "etcd-0=http://etcd-0.peers:2380,etcd-1=http://etcd-1.peers:2380,etcd-2=http://etcd-2.peers:2380"}
        - {name: ETCD_INITIAL_CLUSTER_STATE, value: new}
        - {name: ETCD_HEARTBEAT_INTERVAL, value: "700"}
        - {name: ETCD_ELECTION_TIMEOUT, value: "7000"}
        lifecycle: {preStop: {exec: {command: [/scripts/leave]}}}
        readinessProbe: {httpGet: {path: /health, port: 2379}, initialDelaySeconds: 60, timeoutSeconds: 10}
        volumeMounts: [{name: data, mountPath: /volume}, {name: scripts, mountPath: /scripts}]
