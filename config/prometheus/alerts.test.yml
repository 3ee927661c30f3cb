# Tests when each alert fires and when it does not. Run: promtool test rules alerts.test.yml
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - name: 'MqbridgeDown fires'
    interval: 1m
    input_series:
      - series: 'up{instance="bridge01:9180", job="mqbridge"}'
        values: '1 0x5'
    alert_rule_test:
      - eval_time: 6m
        alertname: MqbridgeDown
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'mqbridge on bridge01:9180 does not answer'
              description: >-
                Prometheus can't read /metrics. Check the process (systemctl status mqbridge) and its log. Senders keep
                their messages meanwhile.
              runbook_url: docs/operations.md#read-the-log

  - name: 'MqbridgeDown is quiet'
    interval: 1m
    input_series:
      - series: 'up{instance="bridge01:9180", job="mqbridge"}'
        values: '1x5'
    alert_rule_test:
      - eval_time: 6m
        alertname: MqbridgeDown
        exp_alerts: []

  - name: 'MqbridgeRestarts fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_start_time_seconds{instance="bridge01:9180", job="mqbridge"}'
        values: '1000 1060 1120 1180x3'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeRestarts
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'mqbridge on bridge01:9180 restarts repeatedly'
              description: >-
                It started more than twice within half an hour. Read the last log lines before each start. Without the
                event failed, the process was killed from outside.
              runbook_url: docs/operations.md#read-the-log

  - name: 'MqbridgeRestarts is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_start_time_seconds{instance="bridge01:9180", job="mqbridge"}'
        values: '1000 1060x6'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeRestarts
        exp_alerts: []

  - name: 'MqbridgeNotReady fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_ready{instance="bridge01:9180", job="mqbridge"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeNotReady
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'mqbridge on bridge01:9180 is not ready'
              description: >-
                A required route can't forward, or the store is gone. /readyz names each cause.
              runbook_url: docs/troubleshooting.md

  - name: 'MqbridgeNotReady is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_ready{instance="bridge01:9180", job="mqbridge"}'
        values: '1 0 0 1x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeNotReady
        exp_alerts: []

  - name: 'MqbridgeRouteNotReady fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_route_ready{instance="bridge01:9180", job="mqbridge", route="orders"}'
        values: '0x15'
    alert_rule_test:
      - eval_time: 14m
        alertname: MqbridgeRouteNotReady
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              route: 'orders'
            exp_annotations:
              summary: 'Route orders on bridge01:9180 is not ready'
              description: >-
                Its connector is not connected or is blocked, a message can't be forwarded, or its queue on Windows can't
                be read. mqbridge status shows the reason. Messages wait in order.
              runbook_url: docs/troubleshooting.md

  - name: 'MqbridgeRouteNotReady is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_route_ready{instance="bridge01:9180", job="mqbridge", route="orders"}'
        values: '0x5 1x10'
    alert_rule_test:
      - eval_time: 14m
        alertname: MqbridgeRouteNotReady
        exp_alerts: []

  - name: 'MqbridgeOnlyStandbys fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_pull_state{instance="bridge01:9180", job="mqbridge", route="orders", state="standby"}'
        values: '1x20'
      - series: 'mqbridge_pull_state{instance="bridge02:9180", job="mqbridge", route="orders", state="standby"}'
        values: '1x20'
      - series: 'mqbridge_pull_state{instance="bridge01:9180", job="mqbridge", route="prices", state="standby"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 16m
        alertname: MqbridgeOnlyStandbys
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              job: 'mqbridge'
              route: 'orders'
            exp_annotations:
              summary: 'No bridge pulls for route orders'
              description: >-
                Another program has the queue on Windows open, so every bridge is a standby. Stop the old reader, or
                remove the route.
              runbook_url: docs/pulling-routes.md#order-and-standbys

  - name: 'MqbridgeOnlyStandbys is quiet while one bridge pulls, and during a takeover'
    interval: 1m
    input_series:
      - series: 'mqbridge_pull_state{instance="bridge01:9180", job="mqbridge", route="orders", state="standby"}'
        values: '0x20 1x20'
      - series: 'mqbridge_pull_state{instance="bridge02:9180", job="mqbridge", route="orders", state="standby"}'
        values: '1x24 0x16'
    alert_rule_test:
      - eval_time: 19m
        alertname: MqbridgeOnlyStandbys
        exp_alerts: []
      - eval_time: 23m
        alertname: MqbridgeOnlyStandbys
        exp_alerts: []
      - eval_time: 40m
        alertname: MqbridgeOnlyStandbys
        exp_alerts: []

  - name: 'MqbridgeConnectorDown fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_connector_up{instance="bridge01:9180", job="mqbridge", connector="rabbit"}'
        values: '1 0x10'
    alert_rule_test:
      - eval_time: 6m
        alertname: MqbridgeConnectorDown
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              connector: 'rabbit'
            exp_annotations:
              summary: 'Connector rabbit on bridge01:9180 is not connected'
              description: >-
                connector_down and connector_retry in the log give the reason: the broker, the network or the login.
                Messages wait on the bridge's disk.
              runbook_url: docs/troubleshooting.md#on-the-side-of-rabbitmq

  - name: 'MqbridgeConnectorDown is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_connector_up{instance="bridge01:9180", job="mqbridge", connector="rabbit"}'
        values: '1 0 1x10'
    alert_rule_test:
      - eval_time: 6m
        alertname: MqbridgeConnectorDown
        exp_alerts: []

  - name: 'MqbridgeConnectorBlocked fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_connector_blocked{instance="bridge01:9180", job="mqbridge", connector="rabbit"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeConnectorBlocked
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              connector: 'rabbit'
            exp_annotations:
              summary: 'The broker behind connector rabbit on bridge01:9180 accepts no messages'
              description: >-
                The broker has blocked its publishers because it lacks memory or disk space. Free some on the broker.
              runbook_url: docs/troubleshooting.md#on-the-side-of-rabbitmq

  - name: 'MqbridgeConnectorBlocked is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_connector_blocked{instance="bridge01:9180", job="mqbridge", connector="rabbit"}'
        values: '1 1 0x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeConnectorBlocked
        exp_alerts: []

  - name: 'MqbridgeMessagesWait fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_oldest_seconds{instance="bridge01:9180", job="mqbridge", queue="private$\\orders"}'
        values: '840+60x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeMessagesWait
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              queue: 'private$\orders'
            exp_annotations:
              summary: 'A message in private$\orders on bridge01:9180 has been waiting for 19m 0s'
              description: >-
                If it is the queue of a route, mqbridge status shows what is wrong with the route. If the name begins
                with outgoing, the machine can't be reached or accepts no messages; mqbridge status gives the reason
                under destinations.
              runbook_url: docs/troubleshooting.md

  - name: 'MqbridgeMessagesWait is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_oldest_seconds{instance="bridge01:9180", job="mqbridge", queue="private$\\orders"}'
        values: '840x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeMessagesWait
        exp_alerts: []

  - name: 'MqbridgeMessagesWait is quiet, too'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_oldest_seconds{instance="bridge01:9180", job="mqbridge", queue="private$\\orders;journal"}'
        values: '9000x10'
      - series: 'mqbridge_queue_oldest_seconds{instance="bridge01:9180", job="mqbridge", queue="sent:*"}'
        values: '9000x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeMessagesWait
        exp_alerts: []

  - name: 'MqbridgeDestinationStalled fires after five minutes, until a message is acknowledged'
    interval: 1m
    input_series:
      - series: 'mqbridge_outgoing_stalled_seconds{instance="bridge01:9180", job="mqbridge", queue="outgoing:DIRECT=OS:win01\\private$\\in"}'
        values: '0+60x6 0'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeDestinationStalled
        exp_alerts: []
      - eval_time: 5m
        alertname: MqbridgeDestinationStalled
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              queue: 'outgoing:DIRECT=OS:win01\private$\in'
            exp_annotations:
              summary: 'outgoing:DIRECT=OS:win01\private$\in on bridge01:9180 has made no progress for 5m 0s'
              description: >-
                Messages wait, and the machine acknowledges none of them, even if its session is open. mqbridge status
                begins with the destination, the cause and what to do.
              runbook_url: docs/troubleshooting.md
      - eval_time: 7m
        alertname: MqbridgeDestinationStalled
        exp_alerts: []

  - name: 'MqbridgeDestinationStalled is quiet for an old backlog that moves'
    interval: 1m
    input_series:
      - series: 'mqbridge_outgoing_stalled_seconds{instance="bridge01:9180", job="mqbridge", queue="outgoing:DIRECT=OS:win01\\private$\\in"}'
        values: '0 60 120 5 65 125 10 70 130 15 75'
      - series: 'mqbridge_queue_oldest_seconds{instance="bridge01:9180", job="mqbridge", queue="outgoing:DIRECT=OS:win01\\private$\\in"}'
        values: '9000x10'
    alert_rule_test:
      - eval_time: 10m
        alertname: MqbridgeDestinationStalled
        exp_alerts: []

  - name: 'MqbridgeMessagesSetAside fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_messages{instance="bridge01:9180", job="mqbridge", queue="private$\\orders;failed"}'
        values: '0 3x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeMessagesSetAside
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              queue: 'private$\orders;failed'
            exp_annotations:
              summary: '3 failed messages in private$\orders;failed on bridge01:9180'
              description: >-
                They could not be forwarded, or an operator put them there. mqbridge queue failed shows the reason of
                each. Remove the cause, then run mqbridge queue replay. If no route has the queue any more, restore the route
                first.
              runbook_url: docs/troubleshooting.md#find-a-failed-message-and-replay-it

  - name: 'MqbridgeMessagesSetAside is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_messages{instance="bridge01:9180", job="mqbridge", queue="private$\\orders;failed"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeMessagesSetAside
        exp_alerts: []

  - name: 'MqbridgeMessagesSetAside is quiet, too'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_messages{instance="bridge01:9180", job="mqbridge", queue="private$\\orders"}'
        values: '7x10'
      - series: 'mqbridge_queue_messages{instance="bridge01:9180", job="mqbridge", queue="private$\\orders;journal"}'
        values: '7x10'
      - series: 'mqbridge_queue_messages{instance="bridge01:9180", job="mqbridge", queue="system$;deadletter"}'
        values: '7x10'
      - series: 'mqbridge_queue_messages{instance="bridge01:9180", job="mqbridge", queue="outgoing:DIRECT=OS:win01\\private$\\orders;late"}'
        values: '7x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeMessagesSetAside
        exp_alerts: []

  - name: 'MqbridgeDeadLetters fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_messages{instance="bridge01:9180", job="mqbridge", queue="system$;deadxact"}'
        values: '0 2x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeDeadLetters
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              queue: 'system$;deadxact'
            exp_annotations:
              summary: '2 failed messages in system$;deadxact on bridge01:9180'
              description: >-
                mqbridge queue failed shows why. Fix the cause and run mqbridge queue replay failed, or purge them.
              runbook_url: docs/troubleshooting.md#find-a-failed-message-and-replay-it

  - name: 'MqbridgePossibleDuplicates fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_possible_duplicates_total{instance="bridge01:9180", job="mqbridge", route="receipts"}'
        values: '0 0 0 1x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgePossibleDuplicates
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              route: 'receipts'
            exp_annotations:
              summary: 'Route receipts on bridge01:9180 may have sent messages twice'
              description: >-
                The bridge could not tell redeliveries from new messages, and has sent them. possible_duplicate in the log
                names each message. Give messages a unique message-id.
              runbook_url: docs/guarantees.md#repeats-on-windows

  - name: 'MqbridgePossibleDuplicates is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_possible_duplicates_total{instance="bridge01:9180", job="mqbridge", route="receipts"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgePossibleDuplicates
        exp_alerts: []

  - name: 'MqbridgeMessagesDiscarded fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_discarded_messages_total{instance="bridge01:9180", job="mqbridge", route="", reason="quota-full"}'
        values: '0 0 0 3x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeMessagesDiscarded
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'bridge01:9180 discards failed messages'
              description: >-
                A queue for failed messages has reached [store] refused_quota. message_discarded in the log names each
                message. Replay or purge that queue, or raise the quota.
              runbook_url: docs/guarantees.md#when-a-message-is-discarded

  - name: 'MqbridgeMessagesDiscarded is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_discarded_messages_total{instance="bridge01:9180", job="mqbridge", route="orders", reason="purged"}'
        values: '0 0 0 3x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeMessagesDiscarded
        exp_alerts: []

  - name: 'MqbridgeDeadLetters is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_messages{instance="bridge01:9180", job="mqbridge", queue="system$;deadxact"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeDeadLetters
        exp_alerts: []

  - name: 'MqbridgeMessagesRefused fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_rejected_messages_total{instance="bridge01:9180", job="mqbridge", route="orders", reason="expired", class="NACK_REACH_QUEUE_TIMEOUT"}'
        values: '0 4x5'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeMessagesRefused
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              route: 'orders'
              reason: 'expired'
            exp_annotations:
              summary: 'Messages for route orders on bridge01:9180 fail on arrival: expired'
              description: >-
                message_refused in the log (delivery_refused for a route to MSMQ) names the message and the
                reason. Senders are notified only if they requested acknowledgments.
              runbook_url: docs/troubleshooting.md#refused

  - name: 'MqbridgeMessagesRefused is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_rejected_messages_total{instance="bridge01:9180", job="mqbridge", route="orders", reason="expired", class="NACK_REACH_QUEUE_TIMEOUT"}'
        values: '4x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeMessagesRefused
        exp_alerts: []

  - name: 'MqbridgeMessagesRefused is quiet, too'
    interval: 1m
    input_series:
      - series: 'mqbridge_rejected_messages_total{instance="bridge01:9180", job="mqbridge", route="", reason="unknown-queue", class="NACK_BAD_DST_Q"}'
        values: '0+9x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeMessagesRefused
        exp_alerts: []

  - name: 'MqbridgeMessagesForNoRoute fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_rejected_messages_total{instance="bridge01:9180", job="mqbridge", route="", reason="unknown-queue", class="NACK_BAD_DST_Q"}'
        values: '0 4x5'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeMessagesForNoRoute
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              reason: 'unknown-queue'
            exp_annotations:
              summary: 'Messages without a route arrive at bridge01:9180 and fail: unknown-queue'
              description: >-
                message_refused in the log names the queue, the sending machine and the closest existing queue name. The
                cause is a mistyped name, a missing route, or a name of this machine that accept_as lacks. Senders are
                notified only if they requested acknowledgments.
              runbook_url: docs/troubleshooting.md#find-a-failed-message-and-replay-it

  - name: 'MqbridgeMessagesForNoRoute is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_rejected_messages_total{instance="bridge01:9180", job="mqbridge", route="", reason="unknown-queue", class="NACK_BAD_DST_Q"}'
        values: '4x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeMessagesForNoRoute
        exp_alerts: []

  - name: 'MqbridgeMessagesForNoRoute is quiet, too'
    interval: 1m
    input_series:
      - series: 'mqbridge_rejected_messages_total{instance="bridge01:9180", job="mqbridge", route="", reason="not-a-destination", class="NACK_BAD_DST_Q"}'
        values: '0+9x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeMessagesForNoRoute
        exp_alerts: []

  - name: 'MqbridgeSignatureFailures fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_signature_checks_total{instance="bridge01:9180", job="mqbridge", result="bad-signature"}'
        values: '0 1x5'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeSignatureFailures
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              result: 'bad-signature'
            exp_annotations:
              summary: 'Signatures of messages to bridge01:9180 are rejected: bad-signature'
              description: >-
                message_refused with this outcome names peer and sender. The sender's certificate is not registered, or
                the messages are forged. The messages have failed.
              runbook_url: docs/troubleshooting.md#refused

  - name: 'MqbridgeSignatureFailures is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_signature_checks_total{instance="bridge01:9180", job="mqbridge", result="bad-signature"}'
        values: '7x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeSignatureFailures
        exp_alerts: []

  - name: 'MqbridgeSignatureFailures is quiet, too'
    interval: 1m
    input_series:
      - series: 'mqbridge_signature_checks_total{instance="bridge01:9180", job="mqbridge", result="genuine"}'
        values: '0+9x10'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeSignatureFailures
        exp_alerts: []

  - name: 'MqbridgeFinalAcksOwedRising fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_final_acks_owed{instance="bridge01:9180", job="mqbridge"}'
        values: '1+5x40'
    alert_rule_test:
      - eval_time: 25m
        alertname: MqbridgeFinalAcksOwedRising
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'Undelivered acknowledgments are accumulating on bridge01:9180'
              description: >-
                The bridge can't deliver order and final acknowledgments. The senders keep the messages, and their disks
                fill. mqbridge status shows these machines under destinations, with PRIVATE=...\00000004.
              runbook_url: docs/guarantees.md#from-windows-to-the-bridge

  - name: 'MqbridgeFinalAcksOwedRising is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_final_acks_owed{instance="bridge01:9180", job="mqbridge"}'
        values: '40-1x40'
    alert_rule_test:
      - eval_time: 25m
        alertname: MqbridgeFinalAcksOwedRising
        exp_alerts: []

  - name: 'MqbridgeFinalAcksOwedRising is quiet, too'
    interval: 1m
    input_series:
      - series: 'mqbridge_final_acks_owed{instance="bridge01:9180", job="mqbridge"}'
        values: '0 5 0 7 0 9 0 12 0 20x0 0 30 0 40 0 50 0 60 0 70'
    alert_rule_test:
      - eval_time: 18m
        alertname: MqbridgeFinalAcksOwedRising
        exp_alerts: []

  - name: 'MqbridgeMessagesHeld fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_held_messages_total{instance="bridge01:9180", job="mqbridge", route="orders"}'
        values: '0+2x15'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeMessagesHeld
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              route: 'orders'
            exp_annotations:
              summary: 'Messages for route orders on bridge01:9180 are not accepted'
              description: >-
                They stay with their senders. message_held in the log gives the reason: a quota is reached, the disk is
                full or fails, or the directory is unreachable.
              runbook_url: docs/network.md#when-messages-stay-on-the-sender

  - name: 'MqbridgeMessagesHeld is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_held_messages_total{instance="bridge01:9180", job="mqbridge", route="orders"}'
        values: '3x15'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeMessagesHeld
        exp_alerts: []

  - name: 'MqbridgeSenderSilent fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_sender_last_message_time_seconds{instance="bridge01:9180", job="mqbridge", sender="site07"}'
        values: '3600x1560'
    alert_rule_test:
      - eval_time: 26h
        alertname: MqbridgeSenderSilent
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              job: 'mqbridge'
              sender: 'site07'
            exp_annotations:
              summary: 'No message of site07 was accepted for 1d 1h 0m 0s'
              description: >-
                mqbridge status --senders shows whether its messages fail. If none arrives, check the outgoing queue and
                the sending program on that machine.
              runbook_url: docs/network.md#when-messages-stay-on-the-sender

  - name: 'MqbridgeSenderSilent is quiet for a machine that sends to another bridge, or has never sent'
    interval: 1m
    input_series:
      - series: 'mqbridge_sender_last_message_time_seconds{instance="bridge01:9180", job="mqbridge", sender="site07"}'
        values: '3600x1560'
      - series: 'mqbridge_sender_last_message_time_seconds{instance="bridge02:9180", job="mqbridge", sender="site07"}'
        values: '0+60x1560'
      - series: 'mqbridge_sender_last_message_time_seconds{instance="bridge01:9180", job="mqbridge", sender="wms01"}'
        values: '0x1560'
    alert_rule_test:
      - eval_time: 26h
        alertname: MqbridgeSenderSilent
        exp_alerts: []

  - name: 'MqbridgeClockSkew fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_clock_skew_seconds{instance="bridge01:9180", job="mqbridge", direction="ahead"}'
        values: '0 120x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeClockSkew
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              direction: 'ahead'
            exp_annotations:
              summary: 'A sender''s clock is 2m 0s ahead, seen from bridge01:9180'
              description: >-
                Set both clocks by NTP. With a wrong clock, messages with short time limits fail as expired, or
                live too long. Behind can also mean that a machine is sending a backlog.
              runbook_url: docs/troubleshooting.md#messages-expire

  - name: 'MqbridgeClockSkew fires, another way'
    interval: 1m
    input_series:
      - series: 'mqbridge_clock_skew_seconds{instance="bridge01:9180", job="mqbridge", direction="behind"}'
        values: '900x40'
    alert_rule_test:
      - eval_time: 35m
        alertname: MqbridgeClockSkew
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              direction: 'behind'
            exp_annotations:
              summary: 'A sender''s clock is 15m 0s behind, seen from bridge01:9180'
              description: >-
                Set both clocks by NTP. With a wrong clock, messages with short time limits fail as expired, or
                live too long. Behind can also mean that a machine is sending a backlog.
              runbook_url: docs/troubleshooting.md#messages-expire

  - name: 'MqbridgeClockSkew is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_clock_skew_seconds{instance="bridge01:9180", job="mqbridge", direction="ahead"}'
        values: '0 30x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeClockSkew
        exp_alerts: []

  - name: 'MqbridgeClockSkew is quiet, too'
    interval: 1m
    input_series:
      - series: 'mqbridge_clock_skew_seconds{instance="bridge01:9180", job="mqbridge", direction="behind"}'
        values: '900x10 3x30'
    alert_rule_test:
      - eval_time: 35m
        alertname: MqbridgeClockSkew
        exp_alerts: []

  - name: 'MqbridgeDuplicateQueueManager fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_duplicate_queue_managers_total{instance="bridge01:9180", job="mqbridge"}'
        values: '0 1x5'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeDuplicateQueueManager
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'Two machines that send to bridge01:9180 share a queue manager GUID'
              description: >-
                One machine is a clone of the other; duplicate_queue_manager in the log names both addresses. Reinstall
                Message Queuing on the clone. Until then messages of one can be lost as duplicates of the other's.
              runbook_url: docs/network.md#cloned-and-restored-machines

  - name: 'MqbridgeDuplicateQueueManager is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_duplicate_queue_managers_total{instance="bridge01:9180", job="mqbridge"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeDuplicateQueueManager
        exp_alerts: []

  - name: 'MqbridgeOutOfSequence fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_out_of_sequence_total{instance="bridge01:9180", job="mqbridge", reason="gap"}'
        values: '0+10x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeOutOfSequence
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              reason: 'gap'
            exp_annotations:
              summary: 'Transactional messages arrive at bridge01:9180 out of sequence: gap'
              description: >-
                sequence_gap or sequence_stale in the log names the machine. The cause is two machines with one GUID, a
                clock that was set back, or a machine that was restored from a backup.
              runbook_url: docs/network.md#cloned-and-restored-machines

  - name: 'MqbridgeOutOfSequence is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_out_of_sequence_total{instance="bridge01:9180", job="mqbridge", reason="gap"}'
        values: '0 5x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeOutOfSequence
        exp_alerts: []

  - name: 'MqbridgeSessionsNearLimit fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_sessions{instance="bridge01:9180", job="mqbridge", role="acceptor"}'
        values: '95x20'
      - series: 'mqbridge_sessions_limit{instance="bridge01:9180", job="mqbridge"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 14m
        alertname: MqbridgeSessionsNearLimit
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: '95% of the sessions of bridge01:9180 are in use'
              description: >-
                At queue_manager.max_sessions further machines are refused. Raise it together with the limit of open
                files. mqbridge status shows who is connected.
              runbook_url: docs/deployment.md#the-service

  - name: 'MqbridgeSessionsNearLimit is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_sessions{instance="bridge01:9180", job="mqbridge", role="acceptor"}'
        values: '85x20'
      - series: 'mqbridge_sessions{instance="bridge01:9180", job="mqbridge", role="initiator"}'
        values: '99x20'
      - series: 'mqbridge_sessions_limit{instance="bridge01:9180", job="mqbridge"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 14m
        alertname: MqbridgeSessionsNearLimit
        exp_alerts: []

  - name: 'MqbridgeStateVolumeLow fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_state_volume_free_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '10x20'
      - series: 'mqbridge_state_volume_size_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 14m
        alertname: MqbridgeStateVolumeLow
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: '10% of the volume of the state directory of bridge01:9180 are free'
              description: >-
                Find out what waits and why (mqbridge queue list), or enlarge the volume.
              runbook_url: docs/operations.md#keep-the-disk-from-filling

  - name: 'MqbridgeStateVolumeLow is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_state_volume_free_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '50x20'
      - series: 'mqbridge_state_volume_size_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 14m
        alertname: MqbridgeStateVolumeLow
        exp_alerts: []

  - name: 'MqbridgeStateVolumeNearlyFull fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_state_volume_free_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '300 150x20'
      - series: 'mqbridge_state_volume_reserve_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeStateVolumeNearlyFull
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'The volume of the state directory of bridge01:9180 is nearly full: 150B are free'
              description: >-
                Free space now. When less than the reserve is free, senders have to keep their messages.
              runbook_url: docs/operations.md#keep-the-disk-from-filling

  - name: 'MqbridgeStateVolumeNearlyFull is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_state_volume_free_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '201x20'
      - series: 'mqbridge_state_volume_reserve_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 5m
        alertname: MqbridgeStateVolumeNearlyFull
        exp_alerts: []

  - name: 'MqbridgeStoreNearlyFull fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_store_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '81x20'
      - series: 'mqbridge_store_quota_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeStoreNearlyFull
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'The store of bridge01:9180 is 81% full'
              description: >-
                At [store] quota the bridge accepts no messages. mqbridge queue list shows what waits. Remove the cause,
                or raise the quota.
              runbook_url: docs/operations.md#keep-the-disk-from-filling

  - name: 'MqbridgeStoreNearlyFull is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_store_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '79x20'
      - series: 'mqbridge_store_quota_bytes{instance="bridge01:9180", job="mqbridge"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeStoreNearlyFull
        exp_alerts: []

  - name: 'MqbridgeQueueNearlyFull fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_bytes{instance="bridge01:9180", job="mqbridge", queue="private$\\orders"}'
        values: '81x20'
      - series: 'mqbridge_queue_quota_bytes{instance="bridge01:9180", job="mqbridge", queue="private$\\orders"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeQueueNearlyFull
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              queue: 'private$\orders'
            exp_annotations:
              summary: 'Queue private$\orders on bridge01:9180 is 81% full'
              description: >-
                At from.quota its messages are held or fail. mqbridge status shows why the route does not forward.
              runbook_url: docs/queues.md#which-queues-there-are

  - name: 'MqbridgeQueueNearlyFull is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_queue_bytes{instance="bridge01:9180", job="mqbridge", queue="private$\\orders"}'
        values: '79x20'
      - series: 'mqbridge_queue_bytes{instance="bridge01:9180", job="mqbridge", queue="system$;deadletter"}'
        values: '99x20'
      - series: 'mqbridge_queue_quota_bytes{instance="bridge01:9180", job="mqbridge", queue="private$\\orders"}'
        values: '100x20'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeQueueNearlyFull
        exp_alerts: []

  - name: 'MqbridgeStoreFailing fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_store_writable{instance="bridge01:9180", job="mqbridge"}'
        values: '1 0x5'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeStoreFailing
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'The store of bridge01:9180 can''t write'
              description: >-
                store_failed or store_missing in the log gives the reason. The bridge acknowledges nothing until the
                store can write. If the file is gone, do not stop the process.
              runbook_url: docs/backup.md#the-state-directory

  - name: 'MqbridgeStoreFailing fires, another way'
    interval: 1m
    input_series:
      - series: 'mqbridge_store_failures_total{instance="bridge01:9180", job="mqbridge"}'
        values: '0 1x5'
      - series: 'mqbridge_store_writable{instance="bridge01:9180", job="mqbridge"}'
        values: '1x5'
    alert_rule_test:
      - eval_time: 3m
        alertname: MqbridgeStoreFailing
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'The store of bridge01:9180 can''t write'
              description: >-
                store_failed or store_missing in the log gives the reason. The bridge acknowledges nothing until the
                store can write. If the file is gone, do not stop the process.
              runbook_url: docs/backup.md#the-state-directory

  - name: 'MqbridgeStoreFailing is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_store_writable{instance="bridge01:9180", job="mqbridge"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeStoreFailing
        exp_alerts: []

  - name: 'MqbridgeReloadFailed fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_config_reloads_total{instance="bridge01:9180", job="mqbridge", result="failed"}'
        values: '0 1x5'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeReloadFailed
        exp_alerts:
          - exp_labels:
              severity: 'warning'
              instance: 'bridge01:9180'
              job: 'mqbridge'
              result: 'failed'
            exp_annotations:
              summary: 'The new configuration of bridge01:9180 has errors'
              description: >-
                A reload was rejected, and the previous configuration stays in force. The log has a line for each error,
                and mqbridge check shows the current ones. Correct them: until then a restart would fail.
              runbook_url: docs/operations.md#change-the-configuration

  - name: 'MqbridgeReloadFailed is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_config_reloads_total{instance="bridge01:9180", job="mqbridge", result="failed"}'
        values: '2x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: MqbridgeReloadFailed
        exp_alerts: []

  - name: 'MqbridgeDirectoryDown fires'
    interval: 1m
    input_series:
      - series: 'mqbridge_directory_up{instance="bridge01:9180", job="mqbridge"}'
        values: '0x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeDirectoryDown
        exp_alerts:
          - exp_labels:
              severity: 'critical'
              instance: 'bridge01:9180'
              job: 'mqbridge'
            exp_annotations:
              summary: 'The directory is unreachable from bridge01:9180'
              description: >-
                directory_unreachable in the log names each server and the reason. Messages that need a lookup stay with
                their senders.
              runbook_url: docs/active-directory.md#when-active-directory-does-not-answer

  - name: 'MqbridgeDirectoryDown is quiet'
    interval: 1m
    input_series:
      - series: 'mqbridge_directory_up{instance="bridge01:9180", job="mqbridge"}'
        values: '0 0 1x10'
    alert_rule_test:
      - eval_time: 9m
        alertname: MqbridgeDirectoryDown
        exp_alerts: []
