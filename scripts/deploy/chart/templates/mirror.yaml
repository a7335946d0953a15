{{- $mirror := .Values.mirror }}
{{- if $mirror.enabled }}
{{- $part := dict "top" . "name" "mirror" }}
{{- if ne (empty $mirror.tlsSecret) (empty $mirror.loginsSecret) }}
{{- fail "Set both mirror.tlsSecret and mirror.loginsSecret, or neither." }}
{{- end }}
{{- $identity := required "Set mirror.identitySecret to a Secret with an auditor's key." $mirror.identitySecret }}
{{- $secrets := dict "identity" $identity "tls" $mirror.tlsSecret "logins" $mirror.loginsSecret "public-tls" $mirror.publicTlsSecret }}
{{- $settings := dict
  "TWINLEDGER_PROFILE" "/var/lib/twinledger/profile.toml"
  "TWINLEDGER_MIRROR__DIR" "/var/lib/twinledger/mirror"
  "TWINLEDGER_MIRROR__PROBES" "0.0.0.0:7301" }}
{{- if $mirror.tlsSecret }}
{{- $settings = merge $settings (dict
  "TWINLEDGER_MIRROR__LISTEN" "0.0.0.0:7443"
  "TWINLEDGER_MIRROR__TLS_CERTIFICATE" "/run/secrets/tls/tls.crt"
  "TWINLEDGER_MIRROR__TLS_KEY" "/run/secrets/tls/tls.key"
  "TWINLEDGER_MIRROR__LOGINS" "/run/secrets/logins/logins.json") }}
{{ include "twinledger.service" (merge (dict "port" "https" "service" $mirror.service) $part) }}
---
{{- end }}
{{- if $mirror.publicTlsSecret }}
{{ include "twinledger.service" (merge (dict "port" "public" "service" $mirror.publicService) $part) }}
---
{{- end }}
{{ include "twinledger.statefulSet" (merge (dict "claims" (dict "state" $mirror.storage)) $part) }}
      initContainers: {{- include "twinledger.profileContainer" $part | nindent 8 }}
      containers:
        - name: mirror
          {{- include "twinledger.container" $part | nindent 10 }}
          args: [mirror, run]
          env:
            {{- include "twinledger.env" (list $settings $mirror.env) | nindent 12 }}
            {{- with $mirror.databaseSecret }}
            - name: TWINLEDGER_MIRROR__DATABASE
              valueFrom:
                secretKeyRef: { name: {{ quote . }}, key: url }
            {{- end }}
          ports:
            - { name: probes, containerPort: 7301 }
            {{- if $mirror.tlsSecret }}
            - { name: https, containerPort: 7443 }
            {{- end }}
            {{- if $mirror.publicTlsSecret }}
            - { name: public, containerPort: 7482 }
            {{- end }}
          {{- include "twinledger.probes" "/livez" | nindent 10 }}
          volumeMounts:
            {{- include "twinledger.mounts" . | nindent 12 }}
            {{- include "twinledger.secretMounts" $secrets | nindent 12 }}
      volumes:
        {{- include "twinledger.volumes" . | nindent 8 }}
        {{- include "twinledger.secretVolumes" $secrets | nindent 8 }}
{{- end }}
