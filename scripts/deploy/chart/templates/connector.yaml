{{- $connector := .Values.connector }}
{{- if $connector.enabled }}
{{- $part := dict "top" . "name" "connector" }}
{{- $identity := required "Set connector.identitySecret to a Secret with a device's key." $connector.identitySecret }}
{{- $secrets := dict "identity" $identity "broker" $connector.brokerSecret }}
{{- $settings := dict
  "TWINLEDGER_MQTT_LEDGER__PROFILE" "/var/lib/twinledger/profile.toml"
  "TWINLEDGER_MQTT_OUTBOX__FILE" "/var/lib/twinledger/outbox.sqlite"
  "TWINLEDGER_MQTT_METRICS__LISTEN" "0.0.0.0:7301" }}
{{- /* The connector reads its settings once, so a change must replace the pod. */}}
{{- $annotations := dict "checksum/settings" (sha256sum $connector.settings) }}
{{- $claims := dict "state" $connector.storage }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "twinledger.name" $part }}
  labels: {{- include "twinledger.labels" $part | nindent 4 }}
data:
  connector.toml: {{ required "Set connector.settings to the connector's TOML." $connector.settings | toJson }}
---
{{ include "twinledger.statefulSet" (merge (dict "claims" $claims "annotations" $annotations) $part) }}
      initContainers: {{- include "twinledger.profileContainer" $part | nindent 8 }}
      containers:
        - name: connector
          {{- include "twinledger.container" $part | nindent 10 }}
          args: [connect, mqtt, --config=/etc/connector/connector.toml]
          env: {{- include "twinledger.env" (list $settings $connector.env) | nindent 12 }}
          ports:
            - { name: probes, containerPort: 7301 }
          {{- include "twinledger.probes" "/metrics" | nindent 10 }}
          volumeMounts:
            {{- include "twinledger.mounts" . | nindent 12 }}
            - { name: settings, mountPath: /etc/connector, readOnly: true }
            {{- include "twinledger.secretMounts" $secrets | nindent 12 }}
            {{- with $connector.extraVolumeMounts }}{{ include "twinledger.extras" . | nindent 12 }}{{ end }}
      volumes:
        {{- include "twinledger.volumes" . | nindent 8 }}
        - name: settings
          configMap:
            name: {{ include "twinledger.name" $part }}
        {{- include "twinledger.secretVolumes" $secrets | nindent 8 }}
        {{- with $connector.extraVolumes }}{{ include "twinledger.extras" . | nindent 8 }}{{ end }}
{{- end }}
