# Alert rules for a twinledger mirror and its node. See ../monitoring.md.
# They expect the mirror's scrape job to be called twinledger, and the node's own twinledger-node.
groups:
  - name: twinledger-mirror
    rules:
      - alert: TwinledgerMirrorDown
        expr: up{job="twinledger"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The mirror cannot be scraped, so nothing is known about its node either.
      - alert: TwinledgerMirrorWaiting
        expr: twinledger_mirror_phase{phase="waiting"} == 1 and ignoring (phase) twinledger_node_up == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node answers, but the mirror stores no blocks. Its log says why.
      - alert: TwinledgerMirrorRefusesNode
        expr: twinledger_mirror_error{code=~"HEAD_.*|ANSWER_UNPROVEN|STATE_MISMATCH|PROOF_.*|CERTIFICATE_INVALID|QUORUM_MISSING"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The node sent something that the members did not certify: {{ $labels.code }}."
      - alert: TwinledgerMirrorTablesWrong
        expr: twinledger_mirror_proof_differences_total > 0
        labels: {severity: critical}
        annotations:
          summary: A proof contradicted the mirror's tables. Check and repair them, then restart the mirror.
      - alert: TwinledgerMirrorBehind
        expr: twinledger_mirror_lag_blocks > 1000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The mirror is more than 1,000 blocks behind its node.
      - alert: TwinledgerMirrorDiskFilling
        expr: twinledger_mirror_disk_left_seconds < 14 * 86400 and twinledger_mirror_growth_measured_seconds > 6 * 3600
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The mirror's disk will be full within two weeks. See docs/operations/monitoring.md#growth.
      - alert: TwinledgerRulesOverdue
        expr: twinledger_mirror_triggers_overdue_seconds > 120
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A rule is due, and no mirror has triggered it. Its alarm or action is late.
      - alert: TwinledgerTriggersFail
        expr: twinledger_mirror_triggers_problem == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The mirror cannot trigger a rule. `twinledger mirror status` says why.
      - alert: TwinledgerAlarmsUnchecked
        expr: twinledger_mirror_alarms_problem == 1 or twinledger_mirror_alarms_lag_blocks > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The mirror does not compare readings with rules, so alarms are late. See `twinledger mirror status`.
      - alert: TwinledgerReplayFails
        expr: twinledger_mirror_replay_problem == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The mirror cannot replay an old block. `twinledger mirror status` says why.
      - alert: TwinledgerPrivateSamples
        expr: twinledger_mirror_private_problem == 1 or twinledger_mirror_private_disputed > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Work on private samples fails, or a seal is disputed. See `twinledger mirror status`.
      - alert: TwinledgerLakeDelayed
        expr: twinledger_mirror_iceberg_problem == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The Iceberg tables are delayed, and so are erasures. See `twinledger mirror status`.
      - alert: TwinledgerWebhookWaits
        expr: twinledger_mirror_webhook_problem == 1 or twinledger_mirror_webhooks_file_problem == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A webhook delivers nothing, or its file is broken. `twinledger mirror status` says why.
      - alert: TwinledgerWebhookSetAside
        expr: twinledger_mirror_webhook_set_aside_events > 0
        labels: {severity: warning}
        annotations:
          summary: A webhook has events that it could not deliver. `twinledger mirror webhook list` shows them.
      - alert: TwinledgerAccessLogLosesLines
        expr: increase(twinledger_mirror_access_lost_lines_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The log of access is incomplete. `twinledger mirror status` says why.
      - alert: TwinledgerMirrorServerErrors
        expr: sum without (part, status) (rate(twinledger_mirror_requests_total{status=~"5.."}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The mirror answers requests with server errors.

  - name: twinledger-node
    rules:
      - alert: TwinledgerNodeDown
        expr: twinledger_node_up == 0 or up{job="twinledger-node"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node does not answer.
      - alert: TwinledgerNoLeader
        expr: twinledger_node_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node knows no leader, so it accepts no changes.
      - alert: TwinledgerNotCertifying
        expr: time() - twinledger_node_certified_timestamp_seconds > 120
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Too few members sign, so proofs and mirrors show an old state.
      - alert: TwinledgerWitnessConvicted
        expr: twinledger_node_convicted_witnesses > 0
        labels: {severity: critical}
        annotations:
          summary: A member has signed two histories. See docs/operations/evidence.md.
      - alert: TwinledgerNodeWarns
        expr: twinledger_node_warnings > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node has warnings, which `twinledger node status` prints. See docs/operations/monitoring.md#warnings.
      - alert: TwinledgerPeerDisconnected
        expr: twinledger_node_peer_connected == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The node is not connected to {{ $labels.peer }}."
      - alert: TwinledgerDiskFilling
        expr: predict_linear(twinledger_node_disk_free_bytes[6h], 3 * 86400) < 0 or twinledger_node_disk_free_bytes < 2 * 2^30
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The node's disk is nearly full, or will be in three days. See docs/operations/capacity.md#a-full-disk.
      - alert: TwinledgerNodeOutgrowsDisk
        expr: twinledger_node_disk_left_seconds < 14 * 86400 and twinledger_node_growth_measured_seconds > 6 * 3600
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The node's disk will be full within two weeks. See docs/operations/monitoring.md#growth.
      - alert: TwinledgerPoolFull
        expr: twinledger_node_pool_transactions / twinledger_node_pool_transactions_max > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Transactions arrive faster than they are ordered.
      - alert: TwinledgerClockWrong
        expr: abs(twinledger_node_clock_ahead_seconds) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The node's clock differs from the others. See docs/operations/time.md.
      - alert: TwinledgerCertificateExpires
        expr: twinledger_node_tls_certificate_left_seconds < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.node }} expires within two weeks. See docs/operations/rotate.md."
      - alert: TwinledgerKafkaProblem
        expr: twinledger_kafka_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The Kafka connector reports {{ $labels.code }}. See docs/connectors/kafka.md."
      - alert: TwinledgerConnectorProblem
        expr: twinledger_outbox_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An MQTT or OPC UA connector reports {{ $labels.code }}. Run `twinledger connect status`."
      - alert: TwinledgerOpcuaGap
        expr: twinledger_opcua_last_gap_timestamp_seconds > 0 and time() - twinledger_opcua_last_gap_timestamp_seconds < 3600
        labels: {severity: warning}
        annotations:
          summary: Values of an OPC UA server may be missing. `twinledger connect status` lists the gaps.
      - alert: TwinledgerBackupOld
        expr: time() - twinledger_node_backup_timestamp_seconds > 2 * 86400
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The node has sent no whole backup of its blocks in the last two days, or none ever. See docs/operations/backup.md.
      # Delete this rule only if you leave private content out of all backups on purpose.
      - alert: TwinledgerContentBackupOld
        expr: time() - twinledger_node_content_backup_timestamp_seconds > 2 * 86400
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The node holds private content, and no backup of the last two days has saved it. See docs/operations/backup.md.
      - alert: TwinledgerProposalExpires
        expr: twinledger_node_proposal_expiry_timestamp_seconds - time() < 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: An open proposal expires within two days. See docs/operations/governance.md.
