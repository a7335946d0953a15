{{- $node := .Values.node }}
{{- $part := dict "top" . "name" "node" }}
{{- $keys := required "Set node.keysSecret to a Secret with the node's keys." $node.keysSecret }}
{{- $settings := dict
  "TWINLEDGER_NODE__ID" (required "Set node.id to the node's id on the ledger." $node.id)
  "TWINLEDGER_KEYS__FOLDER" "/run/secrets/keys"
  "TWINLEDGER_CONTENT__KEYS_FOLDER" "/var/lib/twinledger-keys/content-keys"
  "TWINLEDGER_LISTEN__CLIENT" "0.0.0.0:7101"
  "TWINLEDGER_LISTEN__PEER" "0.0.0.0:7201"
  "TWINLEDGER_LISTEN__HTTP" "0.0.0.0:7301" }}
{{- $secrets := dict "keys" $keys "operator" $node.operatorSecret }}
{{- $claims := dict "state" $node.storage "content-keys" $node.contentKeysStorage }}
{{- include "twinledger.service" (merge (dict "port" "peer" "service" $node.peerService) $part) }}
---
{{ include "twinledger.service" (merge (dict "port" "client" "service" $node.clientService) $part) }}
---
{{ include "twinledger.statefulSet" (merge (dict "claims" $claims) $part) }}
      # The drain, 10 seconds more for a drain that hangs, and 30 for the node's own stop.
      terminationGracePeriodSeconds: {{ add $node.drainSeconds 40 }}
      initContainers:
        # Nothing in this chart creates a data folder. A node that began anew on a lost volume
        # would have forgotten its votes, so a person runs `node init` in this container, once.
        - name: setup
          {{- include "twinledger.container" $part | nindent 10 }}
          command:
            - tini
            - --
            - sh
            - -euc
            - |
              {{- if $node.maintenance }}
              echo "The node stays stopped, because node.maintenance is set."
              exec sleep infinity
              {{- end }}
              if [ -e node.toml ]; then exit; fi
              echo "This volume holds no node. If $TWINLEDGER_NODE__ID has never run, initialise it:"
              echo "see 'helm get notes {{ .Release.Name }}'. If it has ever run, do not: restore no"
              echo "snapshot either, but replace it as docs/operations/replace.md says."
              until [ -e node.toml ]; do sleep 1; done
              sleep 2 # the end of this container would kill a 'node init' that is still printing
          workingDir: /var/lib/twinledger
          env: {{- include "twinledger.env" (list $settings $node.env) | nindent 12 }}
          volumeMounts:
            {{- include "twinledger.mounts" . | nindent 12 }}
            - { name: content-keys, mountPath: /var/lib/twinledger-keys }
            {{- include "twinledger.secretMounts" (dict "keys" $keys) | nindent 12 }}
            {{- with $node.extraVolumeMounts }}{{ include "twinledger.extras" . | nindent 12 }}{{ end }}
      containers:
        - name: node
          {{- include "twinledger.container" $part | nindent 10 }}
          args:
            - node
            - run
            - --config=/var/lib/twinledger/node.toml
            - --peers=/etc/twinledger/profile.toml
          env: {{- include "twinledger.env" (list $settings $node.env) | nindent 12 }}
          ports:
            - { name: client, containerPort: 7101 }
            - { name: peer, containerPort: 7201 }
            - { name: probes, containerPort: 7301 }
          {{- include "twinledger.probes" "/livez" | nindent 10 }}
          {{- if $node.operatorSecret }}
          # If this fails, Kubernetes records the event FailedPreStopHook and stops the node anyway.
          lifecycle:
            preStop:
              exec:
                command:
                  - timeout
                  - --signal=KILL
                  - {{ add $node.drainSeconds 10 | quote }}
                  - twinledger
                  - node
                  - drain
                  # The public address no longer leads to a pod that is being deleted.
                  - --config=/var/lib/twinledger/node.toml
                  - --key=/run/secrets/operator/identity.key
                  - --timeout={{ $node.drainSeconds }}
          {{- end }}
          volumeMounts:
            {{- include "twinledger.mounts" . | nindent 12 }}
            - { name: content-keys, mountPath: /var/lib/twinledger-keys }
            {{- include "twinledger.secretMounts" $secrets | nindent 12 }}
            {{- with $node.extraVolumeMounts }}{{ include "twinledger.extras" . | nindent 12 }}{{ end }}
      volumes:
        {{- include "twinledger.volumes" . | nindent 8 }}
        {{- include "twinledger.secretVolumes" $secrets | nindent 8 }}
        {{- with $node.extraVolumes }}{{ include "twinledger.extras" . | nindent 8 }}{{ end }}
