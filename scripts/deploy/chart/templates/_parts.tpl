{{/*
What the node, the mirror and the connectors share. Unless it says otherwise, a template takes
(dict "top" $ "name" NAME), where NAME is the key of its values.

`helm upgrade --reuse-values` keeps the old chart's defaults, so any value that release 1.1.0 lacks
may be missing.
*/}}

{{- define "twinledger.name" -}}
{{ .top.Release.Name }}-{{ .name }}
{{- end }}

{{/* No version is among them, because a selector cannot change. */}}
{{- define "twinledger.labels" -}}
app.kubernetes.io/name: twinledger
app.kubernetes.io/instance: {{ .top.Release.Name | quote }}
app.kubernetes.io/component: {{ .name }}
{{- end }}

{{/*
A headless Service, and a StatefulSet up to its pod's containers. Unlike a Deployment, a StatefulSet
never runs two pods on one volume.
*/}}
{{- define "twinledger.statefulSet" -}}
{{- $values := get .top.Values .name -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "twinledger.name" . }}-probes
  labels: {{- include "twinledger.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "twinledger.labels" . | nindent 4 }}
  ports:
    - { name: probes, port: 7301, targetPort: probes }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "twinledger.name" . }}
  labels: {{- include "twinledger.labels" . | nindent 4 }}
spec:
  replicas: {{ dig "replicas" 1 $values }}
  serviceName: {{ include "twinledger.name" . }}-probes
  # Otherwise a pod that is not ready would hold up the upgrade that repairs it.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "twinledger.labels" . | nindent 6 }}
  volumeClaimTemplates:
    {{- range $volume, $size := .claims }}
    - metadata:
        name: {{ $volume }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.top.Values.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ $size }} }
    {{- end }}
  template:
    metadata:
      labels: {{- include "twinledger.labels" . | nindent 8 }}
      annotations: {{ merge (dict) (.annotations | default dict) ($values.podAnnotations | default dict) | toJson }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .top.Values.imagePullSecrets }}
      nodeSelector: {{ toJson $values.nodeSelector }}
      tolerations: {{ toJson $values.tolerations }}
      {{- with $values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Otherwise every start would walk the whole volume, and open private files to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
{{- end }}

{{/* What every container has. */}}
{{- define "twinledger.container" -}}
image: {{ required "Set image to the image that you built." .top.Values.image | quote }}
imagePullPolicy: {{ .top.Values.imagePullPolicy }}
resources: {{ toJson (get .top.Values .name).resources }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
{{- end }}

{{/* Takes the chart's variables and then the user's, who may override them. */}}
{{- define "twinledger.env" -}}
{{- range $name, $value := mergeOverwrite (dict) (first .) (last . | default dict) }}
- { name: {{ quote $name }}, value: {{ quote $value }} }
{{- end }}
{{- end }}

{{/* Takes the path that answers while the process is alive. */}}
{{- define "twinledger.probes" -}}
startupProbe:
  httpGet: { path: {{ . }}, port: probes }
  timeoutSeconds: 5
  periodSeconds: 5
  failureThreshold: 720 # an hour, because a mirror answers only after migrating its database
livenessProbe:
  httpGet: { path: {{ . }}, port: probes }
  timeoutSeconds: 5
  periodSeconds: 10
  failureThreshold: 6
readinessProbe:
  httpGet: { path: /readyz, port: probes }
  timeoutSeconds: 5
  periodSeconds: 5
  failureThreshold: 3
{{- end }}

{{/* Takes the chart's context. */}}
{{- define "twinledger.volumes" -}}
- name: tmp
  emptyDir: {}
- name: ledger
  configMap:
    name: {{ required "Set ledgerConfigMap to a ConfigMap with genesis.json and profile.toml." .Values.ledgerConfigMap | quote }}
{{- end }}

{{- define "twinledger.mounts" -}}
- { name: state, mountPath: /var/lib/twinledger }
- { name: tmp, mountPath: /tmp }
- { name: ledger, mountPath: /etc/twinledger, readOnly: true }
{{- end }}

{{/* These two take the names of Secrets by the names of their volumes, and skip empty ones. */}}
{{- define "twinledger.secretVolumes" -}}
{{- range $volume, $secret := . }}
{{- if $secret }}
- name: {{ $volume }}
  secret: { secretName: {{ quote $secret }}, defaultMode: 288 } # 0440
{{- end }}
{{- end }}
{{- end }}

{{- define "twinledger.secretMounts" -}}
{{- range $volume, $secret := . }}
{{- if $secret }}
- { name: {{ $volume }}, mountPath: /run/secrets/{{ $volume }}, readOnly: true }
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a list of the user's volumes or mounts, and continues the chart's own list with it. */}}
{{- define "twinledger.extras" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/*
An init container that copies the profile to the volume, where the mirror or connector saves the
certificates that it learns. It replaces that copy only when the ConfigMap's has changed.
*/}}
{{- define "twinledger.profileContainer" -}}
- name: profile
  {{- include "twinledger.container" . | nindent 2 }}
  command:
    - sh
    - -euc
    - |
      cd /var/lib/twinledger
      if [ -e profile.toml ] && cmp -s /etc/twinledger/profile.toml profile.given; then exit; fi
      cat /etc/twinledger/profile.toml > profile.next
      { echo 'key = "/run/secrets/identity/identity.key"'; sed '/^key *=/d' profile.next; } > profile.toml
      sync profile.toml
      mv profile.next profile.given
  volumeMounts: {{- include "twinledger.mounts" . | nindent 4 }}
{{- end }}

{{/* A Service for callers. It also takes "port", the port's name, and "service", its values. */}}
{{- define "twinledger.service" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "twinledger.name" . }}-{{ .port }}
  labels: {{- include "twinledger.labels" . | nindent 4 }}
  annotations: {{ toJson .service.annotations }}
spec:
  type: {{ .service.type }}
  {{- if ne .service.type "ClusterIP" }}
  # Keeps the callers' addresses. Limits and bans go by address, and would hit all callers at once.
  externalTrafficPolicy: {{ .service.externalTrafficPolicy | default "Local" }}
  {{- else if .service.nodePort }}
  {{- fail (printf "The Service %s has a nodePort, so set its type to NodePort." .port) }}
  {{- end }}
  {{- if eq .service.type "LoadBalancer" }}
  loadBalancerSourceRanges: {{ toJson .service.loadBalancerSourceRanges }}
  {{- with .service.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with .service.loadBalancerIP }}
  loadBalancerIP: {{ quote . }}
  {{- end }}
  {{- else if and (eq .service.type "NodePort") .service.loadBalancerSourceRanges }}
  {{- fail (printf "The Service %s is a NodePort, which is open to all: remove its loadBalancerSourceRanges." .port) }}
  {{- end }}
  {{- if eq .name "node" }}
  # A node becomes ready only after its peers have reached it. One that is not ready still serves
  # reads and its operator, and clients choose another node by themselves.
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- include "twinledger.labels" . | nindent 4 }}
  ports:
    - { name: {{ .port }}, port: {{ .service.port }}, targetPort: {{ .port }}{{ with .service.nodePort }}, nodePort: {{ . }}{{ end }} }
{{- end }}
