"""An AMQP 1.0 broker for tests, on Qpid Proton's engine: `python3 -m proton_broker PORT PROFILE`.

The profile is generic, service-bus, artemis, activemq or ibm-mq. Each has a module, whose comments give the source of
every behaviour. "Recalled" marks a source that was not checked again, and "assumed" a behaviour without a source.

The broker exits when its standard input closes. Each line of input is a command in JSON, and is answered by one line.
A profile ignores the commands of the others.

  queue: NAME      declares a queue or changes its behaviour, which the other keys set:
                     max_size        announces this max-message-size
                     hidden_size     closes the link on a larger message, without announcing the limit
                     answer          "release", "modify", "silence", or a condition to reject with
                     sessions        rejects messages without a group-id; Service Bus also delivers by session
                     rights          "send" or "listen", if not both
                     put             adds messages, each in hexadecimal, without checking them
                     lock            Service Bus: seconds that message and session locks last (60)
                     max_deliveries  Service Bus, Artemis: failed deliveries that make a dead letter (10)
  topic: NAME      declares a topic, with max_size, hidden_size, answer and rights as above, and:
                     subscriptions   queues that get a copy of each message. The address of one is
                                     NAME/subscriptions/QUEUE on Service Bus, NAME::QUEUE on Artemis, otherwise QUEUE.
  delete: NAME     deletes a queue or topic
  credit: BOOL     whether new links get credit
  detach: COND     closes all links with this condition
  close: COND      closes all connections with it
  advance: SECONDS moves the clock for locks, tokens and IBM MQ's ttl, which otherwise stands still. Timestamps on the
                   wire are the real time plus the duration.
  state: true      answers with:
                     addresses       {NAME: {kind: "queue", "topic" or "both", messages}}
                     queues          {NAME: {kind: "queue" or "subscription", messages, unsettled}}, where messages
                                     includes the unsettled ones
                     discarded       messages that were accepted and stored nowhere
                     lock_renewals, session_lock_renewals, expired_locks (of messages and sessions)
                     locked_sessions the ids of the sessions that are locked now
                     dead_letter_reasons  the info of each rejection that made a dead letter
                     tokens          [{token, audience, type, status, expiration}], one for each put-token

Artemis and ActiveMQ Classic:

  auto_create: BOOL  whether a link creates a missing address (true)
  manage: BOOL       Artemis: whether the user may send requests to activemq.management (true)

Service Bus:

  tokens: {TOKEN: SECONDS}  adds valid tokens. A lifetime starts when the token is first put after this command.
  management_status: CODE   fails lock renewals with this status, until it is set to null
  faults: [NAME]            each happens once: "accept_error" or "no_session_id" for the next session, and
                            "throttled_outcome"
  unlock_on_close: BOOL     whether the message locks of a link expire as soon as it closes (false)

Each accepted message adds a line of JSON to the file `journal`; see `Broker.record`.

Unlike in the real brokers, the dead letters of queue NAME always go to NAME/$DeadLetterQueue, which also accepts
senders; messages never expire; and priorities, selectors, wildcards and transactions are not implemented.
"""
