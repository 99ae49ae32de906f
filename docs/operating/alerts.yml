# Alerts for Prometheus. A healthy network raises none. README.md says what to do.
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
          summary: "Nothing new is accepted: {{ $value }} writers are out"
      - alert: SmaltiQuorumInDanger
        expr: smalti_writers_out > 0 and smalti_writers_out == smalti_writers_out_max
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Writers that are out: {{ $value }}. If another one fails, nothing new is accepted"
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
          summary: "{{ $labels.instance }} is at state {{ $value }}, which another host had ten minutes ago"
      - alert: SmaltiConviction
        expr: smalti_convicted_hosts > 0
        labels: { severity: critical }
        annotations:
          summary: "Hosts proven to lie: {{ $value }}. smalti evidence ls names them"
      - alert: SmaltiExecutionSkipped
        expr: increase(smalti_execution_skips_total[1d]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} skipped a part of an ordered batch because of a bug. smalti check names it"
      - alert: SmaltiUpgradeRequired
        expr: smalti_upgrade_required > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} lacks the network's protocol version, and no longer follows it. Install the release that smalti status names"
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
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk left"
      - alert: SmaltiWrongAnswers
        expr: increase(smalti_verify_failures_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} sends {{ $labels.instance }} answers that do not verify"
