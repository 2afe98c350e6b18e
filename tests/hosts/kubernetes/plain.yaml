# The shape of etcd's guide: no shell, flags with $(VARIABLES), the data in the root of the volume, a WAL directory.
# It has mutual TLS from the Secret `tls`, through a projected volume.
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: etcd}, ports: [{port: 2379}]}
---
apiVersion: v1
kind: Service
metadata: {name: clients}
spec: {selector: {app: etcd}, ports: [{port: 2379}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: etcd}
spec: {minAvailable: 2, selector: {matchLabels: {app: etcd}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  serviceName: etcd
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  template:
    metadata: {labels: {app: etcd}, annotations: {service: etcd}}
    spec:
      enableServiceLinks: false
      volumes: [{name: tls, projected: {sources: [{secret: {name: tls}}]}}]
      containers:
      - name: etcd
        image: localhost/etcd:3.7.4-0
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: SERVICE, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['service']"}}}
        command: [/usr/local/bin/etcd]
        args:
        - --name=$(POD)
        - --data-dir=/data
        - --wal-dir=/data/wal
        - --listen-client-urls=https://0.0.0.0:2379
        - --listen-peer-urls=https://0.0.0.0:2380
        - --listen-metrics-urls=http://0.0.0.0:8080
        - --advertise-client-urls=https://$(POD).$(SERVICE):2379
        - --initial-advertise-peer-urls=https://$(POD).$(SERVICE):2380
        - --initial-cluster=etcd-0=https://etcd-0.$(SERVICE):2380,etcd-1=https://etcd-1.$(SERVICE):2380,etcd-2=https://etcd-2.$(SERVICE):2380
        - --initial-cluster-state=new
        - --client-cert-auth
        - --trusted-ca-file=/tls/ca.crt
        - --cert-file=/tls/tls.crt
        - --key-file=/tls/tls.key
        - --peer-client-cert-auth
        - --peer-trusted-ca-file=/tls/ca.crt
        - --peer-cert-file=/tls/tls.crt
        - --peer-key-file=/tls/tls.key
        - --heartbeat-interval=700
        - --election-timeout=7000
        readinessProbe: {httpGet: {path: /readyz, port: 8080}, initialDelaySeconds: 10, timeoutSeconds: 10}
        livenessProbe: {httpGet: {path: /livez, port: 8080}, periodSeconds: 30, timeoutSeconds: 20, failureThreshold: 6}
        volumeMounts: [{name: data, mountPath: /data}, {name: tls, mountPath: /tls}]
