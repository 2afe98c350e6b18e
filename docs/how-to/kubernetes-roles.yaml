# For ps, check, logs, backups and the terminal UI. A port-forward also allows writes to etcd itself, unless
# etcd's own authentication forbids them.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: etcd-tui-read}
rules:
- {apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [get, list]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get, list]}
- {apiGroups: [""], resources: [pods/log, configmaps, services], verbs: [get]}
- {apiGroups: [""], resources: [pods/portforward], verbs: [get, create]}
# For certificates and the password of root. Add resourceNames to limit this to the Secrets of etcd.
- {apiGroups: [""], resources: [secrets], verbs: [get]}
---
# In addition to etcd-tui-read: for kill, restart, rolling-restart, stop, start, wipe, replace, recover and restore.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: etcd-tui-repair}
rules:
- {apiGroups: [""], resources: [pods], verbs: [create, patch, delete]}
- {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
- {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
- {apiGroups: [""], resources: [pods/ephemeralcontainers], verbs: [update]}
