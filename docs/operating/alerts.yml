# Alerts for Prometheus. A healthy network raises none. troubleshooting.md has the remedies.
groups:
  - name: smalti
    rules:
      - alert: SmaltiHostDown
        expr: up{job="smalti"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is down"
      - alert: SmaltiStalled
        expr: smalti_writers_out > smalti_writers_out_max
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The network accepts no updates: {{ $value }} writers are unavailable"
      - alert: SmaltiQuorumInDanger
        expr: smalti_writers_out > 0 and smalti_writers_out == smalti_writers_out_max
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Unavailable writers: {{ $value }}. If one more fails, the network accepts no updates"
      - alert: SmaltiNotSigning
        expr: smalti_consensus_signing == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The writer {{ $labels.instance }} does not sign"
      - alert: SmaltiBehind
        expr: max by (job) (smalti_height offset 10m) > on (job) group_right () smalti_height
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is at height {{ $value }}, below the height that another host had ten minutes ago"
      - alert: SmaltiConviction
        expr: smalti_convicted_hosts > 0
        labels: { severity: critical }
        annotations:
          summary: "Hosts convicted of misbehaviour: {{ $value }}. Run smalti evidence ls to list them"
      - alert: SmaltiFalseShare
        expr: increase(smalti_share_faults_total[1d]) > 0
        labels: { severity: critical }
        annotations:
          summary: "A writer sent a false message about a threshold key or an embargo. Run smalti evidence ls to see which; before protocol version 5, see the log"
      - alert: SmaltiExecutionSkipped
        expr: increase(smalti_execution_skips_total[1d]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} skipped a part of an ordered batch because of a bug. Run smalti check for details"
      - alert: SmaltiSnapshotMissing
        expr: smalti_state_snapshot_missing > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no state snapshot of the current epoch. Its log says why"
      - alert: SmaltiUpgradeRequired
        expr: smalti_upgrade_required > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not support the network's protocol version, and has stopped following the network. Install the release that smalti status names"
      - alert: SmaltiNotConfirmed
        expr: time() - (smalti_confirmed_timestamp_seconds > 0) > 3600
        labels: { severity: critical }
        annotations:
          summary: "No quorum has confirmed the state of {{ $labels.instance }} for an hour; after a day, clients refuse it"
      - alert: SmaltiDiskFull
        expr: smalti_disk_free_bytes < 0.1 * smalti_disk_size_bytes and smalti_disk_free_bytes < 20e9
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space"
      - alert: SmaltiWrongAnswers
        expr: increase(smalti_verify_failures_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} sends {{ $labels.instance }} responses that fail verification"
      - alert: SmaltiImportFailing
        expr: smalti_import_consecutive_failures >= 3
        labels: { severity: warning }
        annotations:
          summary: "The import of {{ $labels.tree }} has failed {{ $value }} times in a row. Its output says why"
      - alert: SmaltiProblem
        expr: max without (severity) (smalti_finding{severity="problem"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}. Run smalti check there for the evidence and the cure"
      - alert: SmaltiWarning
        expr: max without (severity) (smalti_finding{severity=~"warning|unknown"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}. Run smalti check there for the evidence and the cure"
