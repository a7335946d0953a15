{{- $mirror := .Values.mirror }}
{{- if $mirror.enabled }}
{{- $part := dict "top" . "name" "mirror" }}
{{- if and $mirror.tlsSecret (not $mirror.loginsSecret) (not $mirror.ssoSecret) }}
{{- fail "With mirror.tlsSecret, set mirror.loginsSecret or mirror.ssoSecret, or both." }}
{{- end }}
{{- range list "loginsSecret" "ssoSecret" "publicUrl" "signingKeysSecret" }}
{{- if and (get $mirror .) (not $mirror.tlsSecret) }}
{{- fail (printf "mirror.%s is for people who log in, so set mirror.tlsSecret too." .) }}
{{- end }}
{{- end }}
{{- if and $mirror.ssoSecret (not $mirror.publicUrl) }}
{{- fail "With mirror.ssoSecret, set mirror.publicUrl, to which the provider sends people back." }}
{{- end }}
{{- $identity := required "Set mirror.identitySecret to a Secret with an auditor's key." $mirror.identitySecret }}
{{- $secrets := dict "identity" $identity "tls" $mirror.tlsSecret "logins" $mirror.loginsSecret "public-tls" $mirror.publicTlsSecret }}
{{- $secrets = merge $secrets (dict "sso" $mirror.ssoSecret "webhooks" $mirror.webhooksSecret "signing-keys" $mirror.signingKeysSecret) }}
{{- $settings := dict
  "TWINLEDGER_PROFILE" "/var/lib/twinledger/profile.toml"
  "TWINLEDGER_MIRROR__DIR" "/var/lib/twinledger/mirror"
  "TWINLEDGER_MIRROR__PROBES" "0.0.0.0:7301" }}
{{- with $mirror.lake }}
{{- $lasts := or (hasPrefix "s3://" .) (hasPrefix "/var/lib/twinledger/" (clean .)) }}
{{- range $mirror.extraVolumeMounts }}
{{- $lasts = or $lasts (hasPrefix (print (clean .mountPath) "/") (print (clean $mirror.lake) "/")) }}
{{- end }}
{{- if not $lasts }}
{{- fail "Set mirror.lake to s3://BUCKET/PREFIX, or to a folder below /var/lib/twinledger or one of mirror.extraVolumeMounts." }}
{{- end }}
{{- $_ := set $settings "TWINLEDGER_MIRROR__LAKE" . }}
{{- end }}
{{- if $mirror.loginsSecret }}
{{- $_ := set $settings "TWINLEDGER_MIRROR__LOGINS" "/run/secrets/logins/logins.json" }}
{{- end }}
{{- with $mirror.publicUrl }}
{{- $_ := set $settings "TWINLEDGER_MIRROR__PUBLIC_URL" . }}
{{- end }}
{{- if $mirror.ssoSecret }}
{{- $_ := set $settings "TWINLEDGER_MIRROR__SSO" "/run/secrets/sso/sso.toml" }}
{{- end }}
{{- if $mirror.webhooksSecret }}
{{- $_ := set $settings "TWINLEDGER_MIRROR__WEBHOOKS" "/run/secrets/webhooks/webhooks.toml" }}
{{- end }}
{{- if $mirror.signingKeysSecret }}
{{- $_ := set $settings "TWINLEDGER_MIRROR__SIGN" "true" }}
{{- $_ := set $settings "TWINLEDGER_MIRROR__KEYS" "/run/secrets/signing-keys" }}
{{- end }}
{{- if $mirror.tlsSecret }}
{{- $settings = merge $settings (dict
  "TWINLEDGER_MIRROR__LISTEN" "0.0.0.0:7443"
  "TWINLEDGER_MIRROR__TLS_CERTIFICATE" "/run/secrets/tls/tls.crt"
  "TWINLEDGER_MIRROR__TLS_KEY" "/run/secrets/tls/tls.key") }}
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
          {{- with $mirror.lakeSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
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
            {{- with $mirror.extraVolumeMounts }}{{ include "twinledger.extras" . | nindent 12 }}{{ end }}
      volumes:
        {{- include "twinledger.volumes" . | nindent 8 }}
        {{- include "twinledger.secretVolumes" $secrets | nindent 8 }}
        {{- with $mirror.extraVolumes }}{{ include "twinledger.extras" . | nindent 8 }}{{ end }}
{{- end }}
