{{- range $name := list "connector" "kafka" }}
{{- $connector := get $.Values $name | default dict }}
{{- if $connector.enabled }}
{{- $part := dict "top" $ "name" $name }}
{{- $identity := required (printf "Set %s.identitySecret to a Secret with a device's key." $name) $connector.identitySecret }}
{{- $secrets := dict "identity" $identity "broker" $connector.brokerSecret }}
{{- $settings := dict
  "TWINLEDGER_MQTT_LEDGER__PROFILE" "/var/lib/twinledger/profile.toml"
  "TWINLEDGER_MQTT_OUTBOX__FILE" "/var/lib/twinledger/outbox.sqlite"
  "TWINLEDGER_MQTT_METRICS__LISTEN" "0.0.0.0:7301" }}
{{- $arguments := "mqtt, --config=/etc/connector/connector.toml" }}
{{- if eq $name "kafka" }}
{{- $arguments = "kafka, /etc/connector/connector.toml" }}
{{- $settings = dict
  "TWINLEDGER_KAFKA_LEDGER__PROFILE" "/var/lib/twinledger/profile.toml"
  "TWINLEDGER_KAFKA_METRICS__LISTEN" "0.0.0.0:7301" }}
{{- end }}
{{- /* The connector reads its settings once, so a change must replace the pod. */}}
{{- $annotations := dict "checksum/settings" (sha256sum ($connector.settings | default "")) }}
{{- $claims := dict "state" ($connector.storage | default "1Gi") }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "twinledger.name" $part }}
  labels: {{- include "twinledger.labels" $part | nindent 4 }}
data:
  connector.toml: {{ required (printf "Set %s.settings to the connector's TOML." $name) $connector.settings | toJson }}
---
{{ include "twinledger.statefulSet" (merge (dict "claims" $claims "annotations" $annotations) $part) }}
      initContainers: {{- include "twinledger.profileContainer" $part | nindent 8 }}
      containers:
        - name: connector
          {{- include "twinledger.container" $part | nindent 10 }}
          args: [connect, {{ $arguments }}]
          env: {{- include "twinledger.env" (list $settings $connector.env) | nindent 12 }}
          ports:
            - { name: probes, containerPort: 7301 }
          {{- include "twinledger.probes" "/metrics" | nindent 10 }}
          volumeMounts:
            {{- include "twinledger.mounts" $ | nindent 12 }}
            - { name: settings, mountPath: /etc/connector, readOnly: true }
            {{- include "twinledger.secretMounts" $secrets | nindent 12 }}
            {{- with $connector.extraVolumeMounts }}{{ include "twinledger.extras" . | nindent 12 }}{{ end }}
      volumes:
        {{- include "twinledger.volumes" $ | nindent 8 }}
        - name: settings
          configMap:
            name: {{ include "twinledger.name" $part }}
        {{- include "twinledger.secretVolumes" $secrets | nindent 8 }}
        {{- with $connector.extraVolumes }}{{ include "twinledger.extras" . | nindent 8 }}{{ end }}
{{- end }}
{{- end }}
