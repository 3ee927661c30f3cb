# Alerts for mqbridge. Each runbook_url is a page of the manual, so prefix it with the address of your copy.
#
# Adjust the thresholds to your site. To test them: promtool test rules alerts.test.yml
groups:
  - name: mqbridge
    rules:
      - alert: MqbridgeDown
        expr: 'up{job="mqbridge"} == 0'
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'mqbridge on {{ $labels.instance }} does not answer'
          description: >-
            Prometheus can't read /metrics. Check the process (systemctl status mqbridge) and its log. Senders keep
            their messages meanwhile.
          runbook_url: docs/operations.md#read-the-log

      - alert: MqbridgeRestarts
        expr: 'changes(mqbridge_start_time_seconds[30m]) > 2'
        labels:
          severity: critical
        annotations:
          summary: 'mqbridge on {{ $labels.instance }} restarts repeatedly'
          description: >-
            It started more than twice within half an hour. Read the last log lines before each start. Without the event
            failed, the process was killed from outside.
          runbook_url: docs/operations.md#read-the-log

      - alert: MqbridgeNotReady
        expr: 'mqbridge_ready == 0'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'mqbridge on {{ $labels.instance }} is not ready'
          description: >-
            A required route can't forward, or the store is gone. /readyz names each cause.
          runbook_url: docs/troubleshooting.md

      - alert: MqbridgeRouteNotReady
        expr: 'mqbridge_route_ready == 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Route {{ $labels.route }} on {{ $labels.instance }} is not ready'
          description: >-
            Its connector is not connected or is blocked, a message can't be forwarded, or its queue on Windows can't
            be read. mqbridge status shows the reason. Messages wait in order.
          runbook_url: docs/troubleshooting.md

      # Bridges that pull from one queue must give its route the same name, and other routes a different one.
      - alert: MqbridgeOnlyStandbys
        expr: 'min by (job, route) (mqbridge_pull_state{state="standby"}) == 1'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'No bridge pulls for route {{ $labels.route }}'
          description: >-
            Another program has the queue on Windows open, so every bridge is a standby. Stop the old reader, or remove
            the route.
          runbook_url: docs/pulling-routes.md#order-and-standbys

      - alert: MqbridgeConnectorDown
        expr: 'mqbridge_connector_up == 0'
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'Connector {{ $labels.connector }} on {{ $labels.instance }} is not connected'
          description: >-
            connector_down and connector_retry in the log give the reason: the broker, the network or the login.
            Messages wait on the bridge's disk.
          runbook_url: docs/troubleshooting.md#on-the-side-of-rabbitmq

      - alert: MqbridgeConnectorBlocked
        expr: 'mqbridge_connector_blocked == 1'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The broker behind connector {{ $labels.connector }} on {{ $labels.instance }} accepts no messages'
          description: >-
            The broker has blocked its publishers because it lacks memory or disk space. Free some on the broker.
          runbook_url: docs/troubleshooting.md#on-the-side-of-rabbitmq

      - alert: MqbridgeMessagesWait
        expr: 'mqbridge_queue_oldest_seconds{queue!~".*;.*|sent:.*"} > 900'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'A message in {{ $labels.queue }} on {{ $labels.instance }} has been waiting for {{ $value | humanizeDuration }}'
          description: >-
            If it is the queue of a route, mqbridge status shows what is wrong with the route. If the name begins with
            outgoing, the machine can't be reached or accepts no messages; mqbridge status gives the reason under
            destinations.
          runbook_url: docs/troubleshooting.md

      - alert: MqbridgeDestinationStalled
        expr: 'mqbridge_outgoing_stalled_seconds >= 300'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.queue }} on {{ $labels.instance }} has made no progress for {{ $value | humanizeDuration }}'
          description: >-
            Messages wait, and the machine acknowledges none of them, even if its session is open. mqbridge status
            begins with the destination, the cause and what to do.
          runbook_url: docs/troubleshooting.md

      - alert: MqbridgeMessagesSetAside
        expr: 'mqbridge_queue_messages{queue=~".*;.*", queue!~"system[$];.*|.*;journal|outgoing:.*|sent:.*"} > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} failed messages in {{ $labels.queue }} on {{ $labels.instance }}'
          description: >-
            They could not be forwarded, or an operator put them there. mqbridge queue failed shows the reason of each.
            Remove the cause, then run mqbridge queue replay. If no route has the queue any more, restore the route first.
          runbook_url: docs/troubleshooting.md#find-a-failed-message-and-replay-it

      - alert: MqbridgeDeadLetters
        expr: 'mqbridge_queue_messages{queue=~"system[$];(deadletter|deadxact|refused|unsendable)"} > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} failed messages in {{ $labels.queue }} on {{ $labels.instance }}'
          description: >-
            mqbridge queue failed shows why. Fix the cause and run mqbridge queue replay failed, or purge them.
          runbook_url: docs/troubleshooting.md#find-a-failed-message-and-replay-it

      - alert: MqbridgeMessagesDiscarded
        expr: 'sum by (instance, job) (increase(mqbridge_discarded_messages_total{reason="quota-full"}[10m])) > 0'
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} discards failed messages'
          description: >-
            A queue for failed messages has reached [store] refused_quota. message_discarded in the log names each
            message. Replay or purge that queue, or raise the quota.
          runbook_url: docs/guarantees.md#when-a-message-is-discarded

      - alert: MqbridgePossibleDuplicates
        expr: 'increase(mqbridge_possible_duplicates_total[10m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'Route {{ $labels.route }} on {{ $labels.instance }} may have sent messages twice'
          description: >-
            The bridge could not tell redeliveries from new messages, and has sent them. possible_duplicate in the log
            names each message. Give messages a unique message-id.
          runbook_url: docs/guarantees.md#repeats-on-windows

      - alert: MqbridgeMessagesRefused
        expr: 'sum by (instance, job, route, reason) (increase(mqbridge_rejected_messages_total{route!=""}[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'Messages for route {{ $labels.route }} on {{ $labels.instance }} fail on arrival: {{ $labels.reason }}'
          description: >-
            message_refused in the log (delivery_refused for a route to MSMQ) names the message and the reason.
            Senders are notified only if they requested acknowledgments.
          runbook_url: docs/troubleshooting.md#refused

      - alert: MqbridgeMessagesForNoRoute
        expr: 'sum by (instance, job, reason) (increase(mqbridge_rejected_messages_total{route="", reason=~"unknown-queue|other-host|other-queue-manager"}[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'Messages without a route arrive at {{ $labels.instance }} and fail: {{ $labels.reason }}'
          description: >-
            message_refused in the log names the queue, the sending machine and the closest existing queue name. The
            cause is a mistyped name, a missing route, or a name of this machine that accept_as lacks. Senders are
            notified only if they requested acknowledgments.
          runbook_url: docs/troubleshooting.md#find-a-failed-message-and-replay-it

      - alert: MqbridgeSignatureFailures
        expr: 'increase(mqbridge_signature_checks_total{result=~"bad-signature|wrong-owner|untrusted"}[10m]) > 0'
        labels:
          severity: critical
        annotations:
          summary: 'Signatures of messages to {{ $labels.instance }} are rejected: {{ $labels.result }}'
          description: >-
            message_refused with this outcome names peer and sender. The sender's certificate is not registered, or the
            messages are forged. The messages have failed.
          runbook_url: docs/troubleshooting.md#refused

      - alert: MqbridgeFinalAcksOwedRising
        expr: 'min_over_time(mqbridge_final_acks_owed[15m]) > 0 and delta(mqbridge_final_acks_owed[15m]) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Undelivered acknowledgments are accumulating on {{ $labels.instance }}'
          description: >-
            The bridge can't deliver order and final acknowledgments. The senders keep the messages, and their disks
            fill. mqbridge status shows these machines under destinations, with PRIVATE=...\00000004.
          runbook_url: docs/guarantees.md#from-windows-to-the-bridge

      - alert: MqbridgeMessagesHeld
        expr: 'increase(mqbridge_held_messages_total[5m]) > 0'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'Messages for route {{ $labels.route }} on {{ $labels.instance }} are not accepted'
          description: >-
            They stay with their senders. message_held in the log gives the reason: a quota is reached, the disk is full
            or fails, or the directory is unreachable.
          runbook_url: docs/network.md#when-messages-stay-on-the-sender

      # Of several bridges, any may have received the last message. A machine that has never sent has the value 0.
      - alert: MqbridgeSenderSilent
        expr: 'time() - (max by (job, sender) (mqbridge_sender_last_message_time_seconds) > 0) > 24 * 3600'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'No message of {{ $labels.sender }} was accepted for {{ $value | humanizeDuration }}'
          description: >-
            mqbridge status --senders shows whether its messages fail. If none arrives, check the outgoing queue and the
            sending program on that machine.
          runbook_url: docs/network.md#when-messages-stay-on-the-sender

      - alert: MqbridgeClockSkew
        expr: 'mqbridge_clock_skew_seconds{direction="ahead"} > 60 or min_over_time(mqbridge_clock_skew_seconds{direction="behind"}[25m]) > 600'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'A sender''s clock is {{ $value | humanizeDuration }} {{ $labels.direction }}, seen from {{ $labels.instance }}'
          description: >-
            Set both clocks by NTP. With a wrong clock, messages with short time limits fail as expired, or live
            too long. Behind can also mean that a machine is sending a backlog.
          runbook_url: docs/troubleshooting.md#messages-expire

      - alert: MqbridgeDuplicateQueueManager
        expr: 'increase(mqbridge_duplicate_queue_managers_total[1h]) > 0'
        labels:
          severity: critical
        annotations:
          summary: 'Two machines that send to {{ $labels.instance }} share a queue manager GUID'
          description: >-
            One machine is a clone of the other; duplicate_queue_manager in the log names both addresses. Reinstall
            Message Queuing on the clone. Until then messages of one can be lost as duplicates of the other's.
          runbook_url: docs/network.md#cloned-and-restored-machines

      - alert: MqbridgeOutOfSequence
        expr: 'increase(mqbridge_out_of_sequence_total[15m]) > 20'
        labels:
          severity: warning
        annotations:
          summary: 'Transactional messages arrive at {{ $labels.instance }} out of sequence: {{ $labels.reason }}'
          description: >-
            sequence_gap or sequence_stale in the log names the machine. The cause is two machines with one GUID, a
            clock that was set back, or a machine that was restored from a backup.
          runbook_url: docs/network.md#cloned-and-restored-machines

      - alert: MqbridgeSessionsNearLimit
        expr: 'mqbridge_sessions{role="acceptor"} / on (instance, job) mqbridge_sessions_limit > 0.9'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of the sessions of {{ $labels.instance }} are in use'
          description: >-
            At queue_manager.max_sessions further machines are refused. Raise it together with the limit of open files.
            mqbridge status shows who is connected.
          runbook_url: docs/deployment.md#the-service

      - alert: MqbridgeStateVolumeLow
        expr: 'mqbridge_state_volume_free_bytes / mqbridge_state_volume_size_bytes < 0.15'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of the volume of the state directory of {{ $labels.instance }} are free'
          description: >-
            Find out what waits and why (mqbridge queue list), or enlarge the volume.
          runbook_url: docs/operations.md#keep-the-disk-from-filling

      - alert: MqbridgeStateVolumeNearlyFull
        expr: 'mqbridge_state_volume_free_bytes < 2 * mqbridge_state_volume_reserve_bytes'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The volume of the state directory of {{ $labels.instance }} is nearly full: {{ $value | humanize1024 }}B are free'
          description: >-
            Free space now. When less than the reserve is free, senders have to keep their messages.
          runbook_url: docs/operations.md#keep-the-disk-from-filling

      - alert: MqbridgeStoreNearlyFull
        expr: 'mqbridge_store_bytes / mqbridge_store_quota_bytes > 0.8'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The store of {{ $labels.instance }} is {{ $value | humanizePercentage }} full'
          description: >-
            At [store] quota the bridge accepts no messages. mqbridge queue list shows what waits. Remove the cause, or
            raise the quota.
          runbook_url: docs/operations.md#keep-the-disk-from-filling

      - alert: MqbridgeQueueNearlyFull
        expr: 'mqbridge_queue_bytes / mqbridge_queue_quota_bytes > 0.8'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Queue {{ $labels.queue }} on {{ $labels.instance }} is {{ $value | humanizePercentage }} full'
          description: >-
            At from.quota its messages are held or fail. mqbridge status shows why the route does not forward.
          runbook_url: docs/queues.md#which-queues-there-are

      - alert: MqbridgeStoreFailing
        expr: 'mqbridge_store_writable == 0 or increase(mqbridge_store_failures_total[5m]) > 0'
        labels:
          severity: critical
        annotations:
          summary: 'The store of {{ $labels.instance }} can''t write'
          description: >-
            store_failed or store_missing in the log gives the reason. The bridge acknowledges nothing until the store
            can write. If the file is gone, do not stop the process.
          runbook_url: docs/backup.md#the-state-directory

      - alert: MqbridgeReloadFailed
        expr: 'increase(mqbridge_config_reloads_total{result="failed"}[15m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'The new configuration of {{ $labels.instance }} has errors'
          description: >-
            A reload was rejected, and the previous configuration stays in force. The log has a line for each error, and
            mqbridge check shows the current ones. Correct them: until then a restart would fail.
          runbook_url: docs/operations.md#change-the-configuration

      - alert: MqbridgeDirectoryDown
        expr: 'mqbridge_directory_up == 0'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The directory is unreachable from {{ $labels.instance }}'
          description: >-
            directory_unreachable in the log names each server and the reason. Messages that need a lookup stay with
            their senders.
          runbook_url: docs/active-directory.md#when-active-directory-does-not-answer
