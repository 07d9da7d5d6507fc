# Alert rules for Prometheus: add this file to rule_files in prometheus.yml.
groups:
  - name: kilolock
    rules:
      - alert: KilolockDown
        expr: up{job="kilolock"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} or its database is unreachable"
          description: "Run kld doctor on the server."

      - alert: KilolockDatabaseUnreachable
        expr: max(kilolock_databases_unreachable) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} environment databases are unreachable"
          description: "Their states are unavailable. kld doctor names the environments."

      # The check "write" fails on a full disk, and "backup" if WAL archiving fails.
      - alert: KilolockCheckCritical
        expr: count by (check, database) (kilolock_check_status == 2)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The check {{ $labels.check }} has found a critical problem"
          description: "kld doctor describes it, and names the next step."

      # coverage warns of any provider without a schema, which many installations have for good.
      - alert: KilolockCheckWarning
        expr: count by (check, database) (kilolock_check_status{check!="coverage"} == 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The check {{ $labels.check }} has a warning"
          description: "kld doctor describes it, and names the next step."

      - alert: KilolockCheckFailed
        expr: count by (check, database) (kilolock_check_status == 3)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The check {{ $labels.check }} cannot run"
          description: "Its result is unknown. kld doctor shows the error."

      - alert: KilolockReplicaDown
        expr: min(kilolock_replica_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The replica in KL_READ_URL is unreachable or lagging"
          description: "Reads go to the primary, each after a second."

      - alert: KilolockNoBackup
        expr: time() - max by (database) (kilolock_backup_timestamp_seconds) > 8 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The last backup is older than 8 days, or there is none"
          description: "Look at the job that runs kld backup, or that records other backups with kl.record_backup."

      - alert: KilolockErrors
        expr: sum by (route) (rate(kilolock_request_seconds_count{code=~"5.."}[5m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Requests to {{ $labels.route }} fail"
          description: "The log of kld says why. An apply that cannot save its state keeps it in errored.tfstate."

      - alert: KilolockCommitsWait
        expr: kilolock_database_longest_wait_seconds > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A database session has waited for {{ $value | humanizeDuration }}"
          description: "pg_blocking_pids() in psql names the session that it waits for."

      - alert: KilolockForgottenLock
        expr: time() - max by (state) (kilolock_state_lock_timestamp_seconds{kind="terraform"}) > 4 * 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.state }} has been locked for {{ $value | humanizeDuration }}"
          description: "kl status {{ $labels.state }} names the holder. If the lock is stale, run kl unlock {{ $labels.state }}."

      - alert: KilolockDrift
        expr: sum by (state) (max by (state, kind) (kilolock_state_drift)) > 0
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} objects of {{ $labels.state }} were changed outside Terraform"
          description: "kl drift {{ $labels.state }} lists them."

      # Only states that were refreshed before.
      - alert: KilolockRefreshMissing
        expr: time() - max by (state) (kilolock_state_refreshed_timestamp_seconds) > 2 * 86400
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.state }} was last refreshed {{ $value | humanizeDuration }} ago"
          description: "See whether the scheduled kl refresh still runs."

      - alert: KilolockMirrorStopped
        expr: time() - min(kilolock_state_mirrored_timestamp_seconds) > 25 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A mirrored state was last compared {{ $value | humanizeDuration }} ago"
          description: "See whether the scheduled kl mirror still runs; kld doctor names it."
