//! Written by `cargo xtask api` at a release. Do not edit.

released! {
    mqbridge_backoff {
        [Exponential]
        Exponential: impl { BROKER delay jittered }
        Exponential: struct { first longest }
    }
    mqbridge_tls {
        [Advice ClientConfig TlsError TlsStream client_config client_config_from_pem handshake key_file]
        Advice: impl { of_handshake of_stream of_files }
        Advice: struct { cause remedy; .. }
        TlsError: enum { Read{path source} Pem{path what source} NoCertificate{path} InvalidAuthority{path source}
            NoSystemAuthorities Identity{key_file source} Setup{0} Format{path content remedy}; _ }
        TlsError: impl { path }
    }
    mqbridge_tls::key_file {
        [Content certificates expiry is_certificate private_key public_key]
        Content: enum { Pfx P7b EncryptedKey DerKey PrivateKey; _ }
    }
    mqbridge_http {
        [BoxError Request Response StatusCode exchange header]
    }
    msmq {
        [Delivery Moment Receiver Sender SenderError acks net remote sequence session timers wire]
        Delivery: impl { message peer text acknowledge }
        Moment: impl { ZERO from_start since_start as_timestamp saturating_since }
        Receiver: impl { bind bind_as address receive close }
        Sender: generic { send_all send_all_transactional }
        Sender: impl { connect connect_at connect_with send send_transactional message acknowledged session close }
        SenderError: enum { Name{0} Unsupported{0} NoHost{0} Resolve{0} Message{0} Session{0} Refused{0}; _ }
    }
    msmq::acks {
        [administration_ack asks_for_final final_ack is_requested order_ack]
    }
    msmq::net {
        [Anonymous Arrival Clock Consignment DialError Dialed Intake LabelCounters Lane Lanes LanesParts LinkSettings
            ListenError Listener LocalSession LocalSessionError Located MessageHandler OutgoingSession Peer PeerLocation
            PingResponder Places QueueBrowser ReceivedMessage Reception RemoteError RemoteErrorKind RemoteLogin
            RemoteMachine RemoteQueue RemoteTrace RetrySchedule RpcConnection SendRequest Sender SenderError
            SessionChoice SessionCloser SessionCounts SessionEnd SessionHandle SessionHandler SessionLimits SessionPool
            SessionPoolConfig SessionReport SessionRole SessionTally Sessions SettlementHandle Stop StopSwitch
            TracedStep TurnedAway Unreachable Verdict Way WordCounters connect dial open_port resolve]
        Anonymous: struct { }
        Arrival: same { msmq::net::ReceivedMessage }
        Clock: impl { start off_by now instant sleep_until sleep unix_now since_epoch }
        Consignment: same { msmq::net::SendRequest }
        DialError: enum { Resolve{host source} Connect{address source} Lost{0} PeerClosed Session{0} Malformed{0} }
        Dialed: same { msmq::net::OutgoingSession }
        Intake: trait { receive receive_unreadable begin_burst end_burst }
        LabelCounters: generic { new and_later }
        LabelCounters: impl { count read }
        Lane: same { msmq::net::SessionHandle }
        Lanes: same { msmq::net::SessionPool }
        LanesParts: same { msmq::net::SessionPoolConfig }
        LinkSettings: struct { session max_packet slow_sender_timeout }
        ListenError: struct { address source }
        Listener: impl { bind bind_all address run }
        LocalSession: impl { new submit settled }
        LocalSessionError: enum { Malformed{0} Closed{0}; _ }
        Located: same { msmq::net::PeerLocation }
        MessageHandler: trait { receive receive_unreadable begin_burst end_burst }
        OutgoingSession: impl { remote window_left send acknowledged take_messages received close }
        Peer: struct { address local queue_manager }
        PeerLocation: impl { is_at }
        PeerLocation: struct { addresses server }
        PingResponder: impl { bind bind_all address run }
        Places: same { msmq::net::SessionLimits }
        QueueBrowser: impl { open first_message next_message close }
        ReceivedMessage: struct { message frame peer }
        Reception: trait { begin ready stands_in_for }
        RemoteError: impl { status kind }
        RemoteErrorKind: enum { Unreachable NotRunning LoginRefused LoginUnanswered LoginUnavailable AccessDenied
            QueueNotFound SharingViolation Protocol Other; _ }
        RemoteLogin: trait { context }
        RemoteMachine: generic { new }
        RemoteMachine: impl { with_port with_mapper_port with_connect_timeout with_call_timeout with_trace }
        RemoteQueue: impl { open port start_receive peek end_receive close }
        RemoteTrace: impl { steps }
        RetrySchedule: struct { first longest connect }
        RpcConnection: impl { open port call }
        SendRequest: struct { token packet recoverable alone acknowledged }
        Sender: same { msmq::Sender }
        SenderError: same { msmq::SenderError }
        SessionChoice: enum { Open{0} Call{0} }
        SessionCloser: impl { close over is_over }
        SessionCounts: struct { opened closes malformed twins }
        SessionEnd: same { msmq::net::SessionCloser }
        SessionHandle: impl { peer ip is_open closed reason was_idle send }
        SessionHandler: trait { begin ready stands_in_for }
        SessionLimits: impl { new within }
        SessionLimits: struct { open pending }
        SessionPool: generic { open open_by open_as }
        SessionPool: impl { new for_queue_manager sessions_with sessions_between called_by failed connect_error worked
            finished abandon }
        SessionPoolConfig: struct { clock settings reception sessions schedule most ping_port stop }
        SessionReport: struct { peer role since received }
        SessionRole: enum { Acceptor Initiator }
        SessionRole: impl { word }
        SessionTally: same { msmq::net::SessionCounts }
        Sessions: generic { retain_turned_away }
        Sessions: impl { new places has_room report tally pending open lane_to lanes_to opened }
        SettlementHandle: impl { session_end stored rejected hold }
        Stop: impl { requested is_requested }
        StopSwitch: impl { new stop }
        TracedStep: struct { number purpose port opnum sent received status error is_finished; .. }
        TurnedAway: impl { MAX_PAUSE }
        TurnedAway: struct { address machine cause reason attempts first last; .. }
        Unreachable: struct { reason attempt again_at }
        Verdict: same { msmq::net::SettlementHandle }
        Way: same { msmq::net::SessionChoice }
        WordCounters: same { msmq::net::LabelCounters }
    }
    msmq::remote {
        [Access Answer Call Connection Cursor EndReceive Endpoint Fragment Interface MAX_ANSWER_SIZE Ntlm PduSummary
            QueueHandle QueuedPacket RemoteMessage RpcError SecurityContext SecurityError Status]
        Access: enum { Peek Receive ReceiveExclusive; _ }
        Answer: enum { Bound Response{0}; _ }
        Call<()>: generic { map open_queue create_cursor start_receive peek peek_current peek_next end_receive
            close_cursor close_queue }
        Call<()>: impl { opnum stub decode }
        Connection: impl { bind is_login_unanswered is_idle call receive }
        EndReceive: enum { Delete GiveBack }
        Endpoint: struct { interface port; .. }
        Fragment: struct { header body trailer signs_header }
        Interface: impl { REMOTE_READ MAPPER new serves }
        Ntlm: impl { new }
        PduSummary: impl { all absorb }
        PduSummary: struct { kind flags fragments size auth_size status; .. }
        QueuedPacket: impl { decode }
        QueuedPacket: struct { message message_size windows_authenticated was_encrypted came_over_http; .. }
        RemoteMessage: struct { packet lookup_id arrived; .. }
        RpcError: enum { Malformed{0} Truncated{0} TooLarge Cut{sent full} Unsigned Security{0} LoginRefused{0}
            LoginRequired LoginNotOffered{0} BindRejected{0} InterfaceRejected Failed{0} Shutdown InvalidRequest{0}; _ }
        SecurityContext: trait { auth_type first_token last_token signature_len seal unseal }
        SecurityError: enum { Refused{0} Unavailable{0} Signature{0}; _ }
        Status: impl { code }
    }
    msmq::sequence {
        [Acknowledged Epochs IncomingSequence Lives Numbering OrderAckSchedule OrderCheck OutgoingSequence Place
            ResendSchedule SendAction SequenceNumbering SequencePosition Step Turn]
        Acknowledged: struct { arrival awaits_final }
        Epochs: generic { new }
        IncomingSequence: impl { turn after }
        IncomingSequence: struct { id number }
        Lives: same { msmq::sequence::Epochs }
        Numbering: same { msmq::sequence::SequenceNumbering }
        OrderAckSchedule: impl { DELAY LONGEST new on_message due on_sent }
        OrderCheck: enum { Now Past NotYet Stale }
        OutgoingSequence: impl { new add_lives is_in_doubt first_unacknowledged abandon_unacknowledged begin step sent
            read_to_the_end on_order_ack finish position arrival is_due due on_session_end unacknowledged
            last_acknowledged }
        Place: same { msmq::sequence::SequencePosition }
        ResendSchedule: impl { on_sent on_progress on_due on_session_end due interval }
        SendAction: enum { Send{0} Skip Wait }
        SequenceNumbering: impl { QUEUES new queue queue_of sequence place arrival }
        SequencePosition: impl { of }
        SequencePosition: struct { id number previous }
        Step: same { msmq::sequence::SendAction }
        Turn: same { msmq::sequence::OrderCheck }
    }
    msmq::session {
        [CloseCause Event Outgoing Receipt SendToken Session SessionMessageCounts SessionSettings Settled Tally]
        CloseCause: enum { Malformed{0} Unexpected{packet state} WrongServer{wanted own} Refused WrongAnswer{wanted got}
            WrongClient{own got} Initialization{0} AckTimeout{unacknowledged waited} Idle{0} Counts{what theirs ours}
            FalseAck{what number} Overrun{0} Local{0} }
        CloseCause: impl { WORDS word }
        Event: enum { Opened{remote} Received{message frame receipt} Acknowledged{0} Writable Closed{0} }
        Outgoing: struct { token packet recoverable alone }
        SendToken: struct { 0 }
        Session: impl { excuse_silence acceptor refusing_acceptor initiator initiator_after_ping handle_frame
            handle_readable_frame receive_unreadable handle_acknowledgment handle_timeout settle send close
            poll_transmit poll_event deadline window_left unsettled remote is_open is_closed tally }
        SessionMessageCounts: struct { received stored rejected sent acknowledged }
        SessionSettings: impl { new }
        SessionSettings: struct { local window ack_timeout initialization_timeout cleanup_timeout }
        Settled: enum { Stored Rejected }
        Tally: same { msmq::session::SessionMessageCounts }
    }
    msmq::timers {
        [Timer Timers]
        Timer: enum { Initialization Cleanup AckWait AckSend }
        Timers: impl { start start_or_shorten start_if_stopped stop stop_all is_mostly_over next take_ended }
    }
    msmq::wire {
        [AckRequest AddressList BaseHeader ConnectionParameters DebugHeader DeliveryMode DirectField DirectName
            EstablishConnection FinalAckBody FormatName FormatNameError Frame FrameCutter FrameSplitter Guid
            InternalHeader ListElement ListName MAX_PACKET_SIZE Malformed MalformedReason MessageClass MessageId
            MessageProperties MultiQueueHeader MultiQueueSignature NotAMessageId NotASid OperatingSystem OrderAckBody
            Packet Padding PiggyBackedSession Ping Protocol QueueField QueuePath QueueSuffix Reason SecurityHeader
            SecurityItem SenderId SessionAck SessionHeader Sid SoapHeader SoapSection SystemQueue TransactionHeader
            TxSequenceId UndecodableMessage Unreadable UserHeader UserKind UserMessage WideText append_session_header]
        AckRequest: impl { POSITIVE_ARRIVAL POSITIVE_READ NEGATIVE_ARRIVAL NEGATIVE_READ EVERYTHING asks }
        AckRequest: struct { 0 }
        AddressList: generic { new }
        AddressList: impl { FIXED_SIZE DESTINATION_ID ADMINISTRATION_ID RESPONSE_ID header_size }
        AddressList: struct { reserved elements format_name_list padding padding_left_out }
        BaseHeader: impl { SIZE INFINITE DEFAULT_PRIORITY INTERNAL SESSION_HEADER DEBUG_HEADER TRACE priority
            set_priority has VERSION SIGNATURE }
        BaseHeader: struct { reserved flags time_to_reach_queue }
        ConnectionParameters: impl { PACKET_SIZE new encode }
        ConnectionParameters: struct { internal recoverable_ack_timeout ack_timeout reserved window_size }
        DebugHeader: impl { FIXED_SIZE }
        DebugHeader: struct { flags reserved queue }
        DeliveryMode: enum { Express Recoverable Transactional{0} }
        DirectField: impl { count }
        DirectField: struct { name padding }
        DirectName: impl { to_text }
        DirectName: struct { protocol address queue }
        EstablishConnection: impl { PACKET_SIZE request response encode }
        EstablishConnection: struct { internal client server timestamp operating_system reserved padding }
        FinalAckBody: impl { SIZE decode encode }
        FinalAckBody: struct { sequence_id sequence_number previous_sequence_number message }
        FormatName: enum { Direct{0} Public{queue suffix} Private{machine id suffix} DistributionList{list domain}
            Machine{machine queue} Connector{site transactional} Multicast{address port} }
        FormatName: impl { parse_list is_list parse_direct to_text is_read_only }
        FormatNameError: struct { text why }
        Frame: impl { new bytes base packet_size }
        FrameCutter: same { msmq::wire::FrameSplitter }
        FrameSplitter: impl { new cut }
        Guid: impl { NULL from_wire to_wire from_random derived is_null to_text }
        InternalHeader: impl { SIZE SESSION_ACK ESTABLISH_CONNECTION CONNECTION_PARAMETERS flags }
        InternalHeader: struct { base_reserved base_flags time_to_reach_queue reserved unused_flags refused }
        ListElement: struct { padding_before_name name }
        ListName: enum { Public{0} Private{machine id} Direct{0} DistributionList{0} }
        ListName: impl { type_code }
        Malformed: impl { PARTS part }
        Malformed: struct { field reason }
        MalformedReason: enum { Ends{needed left} Value{0} Size{found least most} NoNul OddLength{0} Because{0} }
        MessageClass: impl { NORMAL REPORT ACK_REACH_QUEUE ORDER_ACK ACK_RECEIVE NACK_BAD_DST_Q NACK_DELETED
            NACK_REACH_QUEUE_TIMEOUT NACK_Q_EXCEED_QUOTA NACK_ACCESS_DENIED NACK_HOP_COUNT_EXCEEDED NACK_BAD_SIGNATURE
            NACK_BAD_ENCRYPTION NACK_COULD_NOT_ENCRYPT NACK_NOT_TRANSACTIONAL_Q NACK_NOT_TRANSACTIONAL_MSG
            NACK_UNSUPPORTED_CRYPTO_PROVIDER NACK_Q_DELETED NACK_Q_PURGED NACK_RECEIVE_TIMEOUT NACK_RECEIVE_REJECTED
            name NAMED is_acknowledgment meaning is_negative }
        MessageClass: struct { 0 }
        MessageId: impl { SIZE from_wire to_wire to_text }
        MessageId: struct { source ordinal }
        MessageProperties: impl { FIXED_SIZE MAX_LABEL_UNITS new set_body }
        MessageProperties: struct { ack_request class correlation_id body_type app_specific allocation_body_size
            privacy_level hash_algorithm encryption_algorithm label extension body padding }
        MultiQueueHeader: struct { destination administration response signature }
        MultiQueueSignature: impl { FIXED_SIZE }
        MultiQueueSignature: struct { reserved value padding }
        OperatingSystem: impl { RESERVED_LOW_BYTE NO_PING_SENT SERVER QUALITY_OF_SERVICE has }
        OperatingSystem: struct { 0 }
        OrderAckBody: impl { SIZE decode encode }
        OrderAckBody: struct { sequence_id sequence_number previous_sequence_number reserved }
        Packet: enum { Establish{0} Parameters{0} SessionAck{0} User{0} }
        Packet: impl { decode encode name }
        Padding: impl { NONE new zeros }
        PiggyBackedSession: struct { header counted_in_packet_size }
        Ping: impl { PORT SIZE NOT_A_SERVER REFUSED SIGNATURE request answers is_refusal decode encode response }
        Ping: struct { flags cookie queue_manager }
        Protocol: enum { Tcp Os Http Https Ipx Spx }
        Protocol: impl { is_url }
        QueueField: enum { None SameAsAdmin PrivateOnSource{0} PrivateOnDestination{0} PrivateOnAdminHost{0} Public{0}
            Private{machine id} Direct{0} }
        QueueField: impl { direct naming type_code to_wire }
        QueuePath: enum { Private{name suffix} Public{name suffix} System{0} }
        QueueSuffix: enum { Journal SubQueue{0} }
        Reason: same { msmq::wire::MalformedReason }
        SecurityHeader: impl { FIXED_SIZE AUTHENTICATED ENCRYPTED DEFAULT_PROVIDER DATA_PRESENT sender_type
            signature_type is_encrypted set_user sender provider }
        SecurityHeader: struct { flags sender_id encryption_key signature sender_certificate provider_info }
        SecurityItem: impl { new }
        SecurityItem: struct { data padding }
        SenderId: enum { None Sid{0} QueueManager{0} }
        SessionAck: impl { PACKET_SIZE new encode }
        SessionAck: struct { internal header counted_in_packet_size }
        SessionHeader: impl { SIZE recoverable_acknowledged decode encode_into }
        SessionHeader: struct { ack_sequence_number recoverable_ack_sequence_number recoverable_ack_bits
            user_sequence_number recoverable_sequence_number window_size reserved }
        Sid: impl { from_wire as_wire }
        SoapHeader: struct { header body }
        SoapSection: impl { FIXED_SIZE new }
        SoapSection: struct { reserved text padding }
        SystemQueue: enum { Journal DeadLetter TransactionalDeadLetter }
        TransactionHeader: impl { CONNECTOR FINAL_ACK FIRST LAST transaction_index set_transaction_index has FIXED_SIZE
            }
        TransactionHeader: struct { flags sequence_id sequence_number previous_sequence_number connector_queue_manager }
        TxSequenceId: impl { to_u64 from_wire to_wire }
        TxSequenceId: struct { timestamp ordinal }
        UndecodableMessage: impl { frame why is_recoverable is_transactional session beginning lasting }
        Unreadable: same { msmq::wire::UndecodableMessage }
        UserHeader: impl { NEGATIVE_SOURCE_JOURNAL POSITIVE_SOURCE_JOURNAL SECURITY_HEADER TRANSACTION_HEADER
            PROPERTIES_HEADER CONNECTOR_TYPE MULTI_QUEUE_HEADER CAME_OVER_HTTP SOAP_HEADER hop_count has FIXED_SIZE }
        UserHeader: struct { source_queue_manager queue_manager_address time_to_be_received sent_time message_id flags
            destination admin response connector_type }
        UserKind: enum { Message OrderAck FinalAck }
        UserMessage: impl { decode_beginning new decode encode to_packet layout kind ORDERING_LABEL ORDER_QUEUE_ID
            ORDER_QUEUE_NAME id is_recoverable transaction is_encrypted is_signed destination destination_text
            admin_queue_text response_queue_text admin_queue response_queue }
        UserMessage: struct { base user delivery security properties debug soap multi_queue trailer session }
        WideText: impl { EMPTY from_text from_wire detached as_wire units has_nul is_empty is to_text }
    }
    msmq_bodies {
        [BodyDecodeError BodyEncodeError BodyFormat Charset CharsetError CodePage DecodedBody DecodedMessage EncodedBody
            Form InvalidSchema JsonShape ListError Lists OriginalText OutputFormat Read ReadOptions Schema SchemaBody
            SchemaMismatch Target TargetFormat UnknownCodePage Unread Unwritten Wanted WcfOptions WriteFormat
            WriteOptions Written read read_with transcode write write_declared write_with]
        BodyDecodeError: enum { Malformed{0} Excessive{0} Unsupported{0}; _ }
        BodyEncodeError: impl { may_quote_body }
        BodyFormat: enum { ActiveX Xml DotnetBinary Wcf Text; _ }
        BodyFormat: impl { name }
        Charset: impl { UTF_8 declared name }
        CharsetError: enum { Compressed{0} Unknown{0}; _ }
        CodePage: impl { name }
        DecodedBody: struct { body content_type form }
        DecodedMessage: struct { decoded soap_action original; .. }
        EncodedBody: struct { body body_type content_type }
        Form: same { msmq_bodies::BodyFormat }
        JsonShape: enum { Literal Stable; _ }
        ListError: enum { Syntax{0} Repeated{0}; _ }
        Lists: impl { add is_empty }
        OriginalText: impl { parse is_trimmed restore }
        OutputFormat: enum { Text Json }
        Read: same { msmq_bodies::DecodedBody }
        ReadOptions: struct { shape lists code_page; .. }
        Schema: impl { parse files classes operations has_data_contracts to_json to_xml to_wcf }
        SchemaBody: struct { body class form soap_action warning is_empty; .. }
        SchemaMismatch: impl { redacted }
        Target: same { msmq_bodies::TargetFormat }
        TargetFormat: enum { ActiveXString XmlString Xml }
        Unread: same { msmq_bodies::BodyDecodeError }
        Unwritten: same { msmq_bodies::BodyEncodeError }
        Wanted: same { msmq_bodies::OutputFormat }
        WcfOptions: struct { action address service_namespace data_namespace member_namespaces keep_order session; .. }
        WriteFormat: enum { Basic{0} BinaryString Wcf{0}; _ }
        WriteOptions: impl { new }
        WriteOptions: struct { format lists content_encoding; .. }
        Written: same { msmq_bodies::EncodedBody }
    }
    mqbridge_kerberos {
        [Client accepts check_keytab login]
        Client: generic { with_config_file with_clock }
        Client: impl { new login }
    }
    connector_api {
        [Address Body BrokerConfig BrokerEntity BrokerUri BurstSettlement ClientCertificate Connector CredentialSource
            Credentials Delivery DeliveryError Description Disposition Fault FaultKind GROUP_ID Headers Incoming
            IncomingMessage Inlet InletError InletOptions MAX_DEPTH MAX_VALUES MESSAGE_TYPE Mechanism Message
            NO_PRIORITY Outlet OutletOptions Place QueueCounts QueueDeclaration Receipt ReloadError Reporter Secret
            Settlement SharedCredentials Status StreamReader TlsFiles UriError Value conformance conformance_tests
            memory reconnect with_conformance_checks]
        Address: struct { exchange routing_key }
        Body: enum { Clear{0} Sealed{ciphertext encrypted_key algorithm provider} }
        Body: impl { bytes into_bytes }
        BrokerConfig<()>: generic { with_uris }
        BrokerConfig<()>: impl { new }
        BrokerConfig<()>: struct { uris tls heartbeat confirm_timeout connection_name }
        BrokerEntity: enum { Exchange{0} Queue{0} }
        BrokerUri: impl { parse expose holds_secret is_tls user password host port endpoint virtual_host heartbeat
            frame_max channel_max connection_timeout mechanism management_port_remedy warnings }
        ClientCertificate: struct { cert_file key_file }
        Connector: trait { name status inlet_status set_credential_source begin declare restrict_addresses
            restrict_to_queues held_up fault outlet inlet unconsumed queue_counts dead_connection_timeout stream
            stream_tail probe missing unfit unwritable why_unchecked close }
        Credentials: impl { new uri_for }
        Credentials: struct { uris password; .. }
        Delivery: impl { accept refuse requeue }
        Delivery: struct { message receipt }
        DeliveryError: enum { Retry{reason} Unroutable{reason} Refused{reason} }
        DeliveryError: generic { retry }
        Description: struct { subject cause effect remedy reason; .. }
        Disposition: enum { Accept Refuse Requeue }
        Fault: generic { new plain quoting edit because }
        Fault: impl { unclassified within or_remedy of_kind without_content kind reveal redacted }
        FaultKind: enum { Connection Login Permission Disk Machine Destination Other; _ }
        Headers: generic { set }
        Headers: impl { new with_capacity get remove len is_empty table_size iter }
        Incoming: same { connector_api::IncomingMessage }
        IncomingMessage: impl { new }
        IncomingMessage: struct { address message_id correlation_id reply_to timestamp priority durable expiration
            content_type content_encoding kind app_id user_id headers redelivered body }
        Inlet: trait { receive marks_redeliveries round_trip append queue_counts found_consumer close }
        InletError: generic { new }
        InletError: struct { reason }
        InletOptions: struct { route address prefetch }
        Mechanism: enum { Plain AmqPlain External Anonymous }
        Message: struct { address message_id correlation_id reply_to timestamp priority durable expiration content_type
            headers body }
        Outlet: trait { deliver deliver_burst }
        OutletOptions: struct { route max_in_flight }
        Place: same { connector_api::BrokerEntity }
        QueueCounts: struct { ready consumers }
        QueueDeclaration: generic { new stream bound_to with_dead_letters }
        QueueDeclaration: impl { ANY_KEY ADVICE behind_exchange with_single_active_consumer }
        QueueDeclaration: struct { name binding dead_letters single_active_consumer stream_bytes; .. }
        Receipt: generic { new with_reason }
        Receipt: impl { accept refuse refuse_because requeue }
        ReloadError: enum { Source{0} NoUri TimedOut Aborted{0}; _ }
        ReloadError: impl { added_to }
        Reporter: generic { connect }
        Reporter: impl { new report fault up down blocked unblocked closed outlet_failed inlet_failed }
        Secret: generic { new }
        Secret: impl { expose is_token explain_refusal }
        SharedCredentials: generic { set_source connect }
        SharedCredentials: impl { new current reload removed }
        Status: enum { Connecting{attempt reason} Up{peer} Blocked{peer reason} Closed }
        Status: impl { is_connected }
        StreamReader: trait { next earlier }
        TlsFiles: impl { identity }
        TlsFiles: struct { ca_file client }
        UriError: enum { Scheme Host Port{0} Encoding{0} Path Parameter{0} Value{name value} }
        Value: enum { Bool{0} Int{0} Text{0} Bytes{0} Table{0} Null Float{0} Decimal{scale unscaled} Timestamp{0}
            List{0} }
        Value: impl { table_size }
    }
    connector_api::conformance {
        [Arrived ArrivedMessage ArrivedValue CHECKS Rig Source SourceQueue TestBroker brings_in_every_property_unchanged
            carries_every_property_unchanged closes_in_bounded_time closes_in_bounded_time_when_the_system_is_frozen
            closes_its_inlets closes_its_inlets_when_the_system_is_frozen confirms_what_has_arrived
            delivers_again_what_was_open_when_the_connection_broke delivers_again_what_was_put_back
            fails_when_its_queue_is_deleted forgets_what_was_accepted forgives_dropped_settlements
            goes_on_receiving_while_sending_is_blocked keeps_the_order_of_the_calls keeps_within_the_prefetch
            leaves_nothing_behind_when_an_inlet_is_dropped leaves_nothing_behind_when_opening_an_inlet_is_cancelled
            leaves_what_it_had_to_the_next_inlet loses_no_delivery_when_receiving_is_given_up
            loses_nothing_when_the_connection_breaks notices_when_the_system_freezes_under_an_inlet numbered numbers
            opens_inlets_that_do_not_disturb_each_other opens_outlets_that_do_not_disturb_each_other
            probes_once_with_a_sentence resolves_everything_when_the_system_freezes retries_after_a_negative_confirm
            run_check says_which_places_are_missing sends_refused_ones_to_the_dead_letters
            settles_after_the_outlet_is_gone shows_that_it_is_blocked tells_that_a_queue_is_missing
            tells_unroutable_messages_from_those_around_them waits_for_a_system_that_is_not_there
            waits_with_inlets_for_a_system_that_is_not_there]
        Arrived: same { connector_api::conformance::ArrivedMessage }
        ArrivedMessage: struct { message_id correlation_id reply_to timestamp priority durable expiration content_type
            headers body }
        ArrivedValue: enum { Bool{0} Int{0} Text{0} Bytes{0} Table{0} Null Float{0} Decimal{scale unscaled} Timestamp{0}
            List{0} }
        Rig: trait { connector destination unroutable refusing source delete arrived disconnect freeze reconnect block
            unblock secrets largest_body marks_redeliveries }
        Source: same { connector_api::conformance::SourceQueue }
        SourceQueue: struct { queue entrance dead_letters }
        TestBroker: trait { connector destination unroutable refusing source delete arrived disconnect freeze reconnect
            block unblock secrets largest_body marks_redeliveries }
    }
    connector_api::memory {
        [MemoryBroker MemoryConnector MemorySystem PEER PublishResponse Treatment]
        MemoryBroker: generic { declare single_active_consumer put replace_stream connector disconnect drop_connections
            block }
        MemoryBroker: impl { delete cancel_inlets forbid hide_redeliveries lose_settlements waiting unsettled drain
            refused new arrived take treat reconnect unblock confirm_after }
        MemorySystem: same { connector_api::memory::MemoryBroker }
        PublishResponse: enum { Accept Nack Unroutable Refuse }
        Treatment: same { connector_api::memory::PublishResponse }
    }
    connector_api::reconnect {
        [Attempt FailedAttempt STEADY delay in_turn]
        Attempt: same { connector_api::reconnect::FailedAttempt }
        FailedAttempt: struct { number reason is_news }
    }
    connector_amqp091 {
        [Amqp091Config Amqp091Connector BrokerUri CHATTY_LOG_TARGETS ConfigError TlsFiles UriError]
        Amqp091Config: generic { new }
        Amqp091Config: struct { name uris tls heartbeat connection_name connect_timeout confirm_timeout }
        Amqp091Connector: generic { for_broker }
        Amqp091Connector: impl { new }
        BrokerUri: same { connector_api::BrokerUri }
        ConfigError: enum { NoUri HalfIdentity UnusedTls NoCertificateForLogin }
        TlsFiles: struct { ca_file cert_file key_file }
        UriError: same { connector_api::UriError }
    }
    connector_amqp10 {
        [AccessToken Amqp10Connector BrokerKind ConfigError Login Options Settings TokenSource parses]
        AccessToken: impl { jwt secret expires_at }
        Amqp10Connector: impl { new with_options }
        BrokerKind: enum { Standard RabbitMq ServiceBus Artemis ActiveMq IbmMq; _ }
        BrokerKind: impl { NAMES name }
        ConfigError: enum { NoUri UnusedTls TwoLogins NoCertificateForLogin AmqPlain }
        Login: struct { user password }
        Options: struct { dialect jms_property_names jms_text_messages backout_queue tokens connect_to; .. }
        Settings: struct { name broker login clock }
        TokenSource: trait { token token_or_fault }
    }
    connector_entra {
        [Application EntraTokens Method Proxy SecretSource Settings SettingsError]
        Application: struct { tenant_id client_id authority_host ca_file proxy }
        EntraTokens: impl { new }
        Method: enum { ClientSecret{0 1} WorkloadIdentity{0 1} ManagedIdentity{client_id metadata_host} }
        Proxy: struct { url exceptions }
        Settings: struct { connector method clock }
        SettingsError: enum { AuthorityHost MetadataHost Proxy ManagedIdentity{0}; _ }
    }
    connector_management {
        [ApiUrl Client Keys Login Queue Reach ReadError RestingPlace Topology UrlError]
        ApiUrl: impl { is_tls is_loopback }
        Client: impl { new read fault }
        Keys: enum { One{0} Like{0} }
        Keys: impl { may_match }
        Login: impl { new }
        Queue: impl { name is_quorum is_stream is_durable is_temporary may_reject drops_head message_ttl expires
            delivery_limit retention dead_letters consumer_timeout has_single_active_consumer has_known_settings
            delays_returns has_default_disconnected_timeout has_max_priority consumer_tags retries_dead_letters }
        Reach: impl { why_may_reject }
        Reach: struct { queues is_complete is_always_routed; .. }
        ReadError: enum { Network{0} Tls{0} Timeout{0} Refused{0} Status{status resource} Malformed{resource line
            column} TooMany{resource limit}; _ }
        ReadError: impl { remedy }
        RestingPlace: struct { queue why_removed_are_lost loses_incoming; .. }
        Topology: impl { resting_places resting_places_from reach version queue has_exchange topic_bindings unseen }
        UrlError: enum { Form Login; _ }
    }
    mqbridge {
        [admin bridge cli commands config daemon directory identity mqqb net security store telemetry]
    }
    mqbridge::admin {
        [commands decoding describe domain explaining http page queues registering reload send socket status]
    }
    mqbridge::admin::commands {
        [run_check run_directory run_send run_status]
    }
    mqbridge::admin::decoding {
        [run_decode]
    }
    mqbridge::admin::describe {
        [Content Looking NotPackets Piece capture decode_file in_words packet_to_json ping_to_json]
        Content: enum { Packet{0 1} Ping{0} Malformed{0} Incomplete Missing Passed }
        Looking: struct { bodies keys }
        NotPackets: enum { Empty OddDigits{0} Row{line offset} }
        Piece: impl { to_json is_whole to_text shown }
        Piece: struct { offset length content }
    }
    mqbridge::admin::describe::capture {
        [CaptureCounts CaptureError CapturedPacket Ports Sighting Tally is_capture read_capture]
        CaptureCounts: struct { frames sightings fragments unknown_links }
        CaptureError: enum { Damaged{at why} }
        CapturedPacket: impl { to_json }
        CapturedPacket: struct { frame time from to piece }
        Ports: impl { STANDARD }
        Ports: struct { session }
        Sighting: same { mqbridge::admin::describe::capture::CapturedPacket }
        Tally: same { mqbridge::admin::describe::capture::CaptureCounts }
    }
    mqbridge::admin::domain {
        [check_domain check_domain_online run_show]
    }
    mqbridge::admin::explaining {
        [run_route]
    }
    mqbridge::admin::http {
        [Endpoint]
        Endpoint: impl { bind address run }
    }
    mqbridge::admin::page {
        [EVERY Excerpt HTML History HistoryExcerpt Hosts ICON KEPT MAX_SERIES Page PageOptions PageStatus SCRIPT STYLE
            Sample SeriesExcerpt SeriesKind SetAside Subject]
        Excerpt: same { mqbridge::admin::page::HistoryExcerpt }
        History: impl { new next_due record since }
        HistoryExcerpt: struct { every_s kept last_slot series left_out }
        Hosts: impl { new allow }
        Page: impl { new keep_history }
        PageOptions: impl { of }
        PageOptions: struct { disclosure hosts }
        PageStatus: struct { at uptime_ms report }
        Sample: struct { 0 1 2 }
        SeriesExcerpt: struct { subject name first_slot samples }
        SeriesKind: enum { Route ReturnRoute Destination }
        SetAside: struct { body_preview queues }
        Subject: same { mqbridge::admin::page::SeriesKind }
    }
    mqbridge::admin::queues {
        [commands]
    }
    mqbridge::admin::queues::commands {
        [run_queue]
    }
    mqbridge::admin::registering {
        [run_register run_verify]
    }
    mqbridge::admin::reload {
        [Asked Fault ReloadProblem ReloadReply ReloadReport ReloadRequests Requests run_reload]
        Fault: same { mqbridge::admin::reload::ReloadProblem }
        ReloadProblem: struct { problem shown }
        ReloadReport: impl { taken faulty renamed }
        ReloadReport: struct { file taken changes next_start accept_as log_level warnings problems }
    }
    mqbridge::admin::send {
        [Mode SendError SendRequest Sent send]
        Mode: enum { Express Recoverable Transactional{wait_final} }
        SendError: enum { Destination{name expected} Queue{0} Message{0} Label{0} Sign{0} Seal{0} Dial{0}
            CutOff{acknowledged count why} Refused{id class} NoFinalWord{0} Timeout{acknowledged count timeout} }
        SendRequest: struct { to host port label body body_type delivery priority correlation_id response_queue
            admin_queue app_specific time_to_reach_queue time_to_be_received extension sender sign encrypt count timeout
            source }
        Sent: struct { first count taken_by }
    }
    mqbridge::admin::socket {
        [AskError ControlDesk ControlError ControlHandler ControlSocket Request SocketError ask_status]
        AskError: same { mqbridge::admin::socket::ControlError }
        ControlDesk: same { mqbridge::admin::socket::ControlHandler }
        ControlError: enum { NotRunning{socket source} NoAnswer{socket source} Unknown{socket} Refused{0} }
        ControlHandler: impl { new }
        ControlSocket: impl { bind run }
        Request: enum { Status Reload LogLevel{level} QueueList QueuePeek{queue limit} QueuePeekBodies{queue limit}
            QueueMove{from to conditions limit rate dry_run} QueuePurge{queue} QueueExport{queue} QueueImport{queue} }
        SocketError: struct { socket source }
    }
    mqbridge::admin::status {
        [render render_keys]
    }
    mqbridge::bridge {
        [AccessListSource Acknowledger Admission AsideMessage AsideQueue AuthenticationFlags BadCondition BodyDecryptor
            BodyForm BodyHandling BodyPreview Bridge BridgeParts BridgeSnapshot BridgeView Cannot ChangedNames Changes
            Condition ConnectorFigures ConnectorStats ConnectorStatus Credentials DecryptionStats Desk Differences
            DirectoryAccess DirectoryFigures DirectoryStats DirectoryStatus Disclosure Element Example ExampleDelivery
            ExampleOutcome ExplainError ExplainedProperty Explainer ExplanationRow Export FIRST_PRIVATE_ID Figures
            Foundation Handling Import ImportCounts Imported Ingress InternalQueues KeyCacheStatus KeySlots Line Listed
            Live Marks MessageIdAllocator MessageProtector Move MoveOrder MoveRequest NameExplanation Opener
            OpenerFigures OperationCounts Ordinals Origin Outcome Outgoing OutgoingQueues OutgoingState OutgoingStatus
            OwnName OwnNames OwnQueues Parts Peek PeekRow Plan PrivateKeyStatus Purge QueueAdmin QueueError QueueFigures
            QueueManagerStatus QueueObject QueueStats QueueStatus Readiness Record RecordReason Reencryptor Refit
            RefusalCode RefusalStatus Rejection ReloadChanges ReloadInput ReloadPlan Reloadable Reloader Renewal Replay
            ReplayCounts ReplayRequest ReplyAddresses Resealer ReturnRouteStatus RouteBalance RouteEntry RouteFigures
            RouteServices RouteState RouteStates RouteStats RouteStatus RouteTable RouteTableError Sealer SendersList
            SessionFigures SessionStats SessionStatus SetAsideMessage SetAsideQueue StartError StateBoard StatusReport
            Stopping Tally Terms Verdict View translate]
        AccessListSource: enum { Route Directory Descriptor }
        Acknowledger: impl { all all_at_once report companion }
        Admission: impl { new routes is_ours judge find is_acks }
        AsideMessage: same { mqbridge::bridge::SetAsideMessage }
        AsideQueue: same { mqbridge::bridge::SetAsideQueue }
        AuthenticationFlags: struct { authenticated certificate_verified signature signature_unread }
        BodyDecryptor: impl { figures }
        BodyForm: enum { Text Hex }
        BodyHandling: enum { Transparent NonTransparent{opener ciphers resealer} }
        BodyPreview: struct { form shown bytes is_cut }
        Bridge: impl { start start_with keys refit view local_session lost stop }
        BridgeParts: struct { config guid store connectors places keyring credentials directory clock chance }
        BridgeSnapshot: struct { queue_manager started_at is_ready not_ready reloads routes return_routes refusals
            refused refused_without_route stored queues outgoing destinations outward unacknowledged final_acks_owed
            final_acks_awaited sessions signatures bodies out_of_sequence opener skew connectors directory store }
        BridgeView: impl { balances figures guid internal queues liveness readiness headline pulse report }
        Cannot: same { mqbridge::bridge::ExplainError }
        ChangedNames: impl { is_empty }
        ChangedNames: struct { added changed removed unchanged }
        Changes: same { mqbridge::bridge::ReloadChanges }
        Condition: enum { MessageId{0} Label{0} Class{0} Reason{0} Origin{0} SourceMachine{0} OlderThan{0} }
        ConnectorFigures: same { mqbridge::bridge::ConnectorStats }
        ConnectorStats: struct { name is_up is_blocked reconnects status }
        ConnectorStatus: impl { new }
        ConnectorStatus: struct { name state peer reason attempt }
        Credentials: struct { key certificate }
        DecryptionStats: struct { cache rsa_time private_keys }
        Desk: same { mqbridge::bridge::Ingress }
        Differences: same { mqbridge::bridge::ChangedNames }
        DirectoryAccess: enum { List{0} At{0} }
        DirectoryFigures: same { mqbridge::bridge::DirectoryStats }
        DirectoryStats: struct { is_up cache status }
        DirectoryStatus: struct { kind state server reason unreachable_for_s cache }
        Disclosure: enum { Nothing Beginning{0} }
        Element: same { mqbridge::bridge::NameExplanation }
        Example: struct { label app_specific body_type sender response_queue delivery machine called }
        ExampleDelivery: enum { Express Recoverable Transactional }
        ExampleOutcome: enum { Published{exchange routing_key properties headers} Refused{class outcome why}
            SetAside{why} Held{why} }
        ExplainError: enum { Routes{0} Store{0} Directory{0} }
        ExplainedProperty: struct { name value from }
        Explainer: impl { new explain }
        ExplanationRow: struct { what is class outcome }
        Export: impl { queue some unreadable }
        Figures: same { mqbridge::bridge::BridgeSnapshot }
        Foundation: same { mqbridge::bridge::RouteServices }
        Handling: same { mqbridge::bridge::BodyHandling }
        Import: impl { imported put }
        ImportCounts: struct { messages bytes duplicates unfit unfit_reason }
        Imported: same { mqbridge::bridge::ImportCounts }
        InternalQueues: same { mqbridge::bridge::QueueAdmin }
        KeyCacheStatus: struct { machines keys hits misses joined evictions rsa_operations rsa_ms private_keys }
        KeySlots: impl { replace }
        Line: same { mqbridge::bridge::ExplanationRow }
        Listed: same { mqbridge::bridge::DirectoryAccess }
        Live<()>: same { mqbridge::bridge::Reloadable<()> }
        Marks: same { mqbridge::bridge::AuthenticationFlags }
        MessageIdAllocator: impl { new try_next next }
        Move: impl { tally step }
        MoveOrder: same { mqbridge::bridge::MoveRequest }
        MoveRequest: struct { from to conditions limit rate dry_run }
        NameExplanation: struct { format_name verdict because route admits example replies failures way notes }
        Opener: same { mqbridge::bridge::BodyDecryptor }
        OpenerFigures: same { mqbridge::bridge::DecryptionStats }
        OperationCounts: struct { messages bytes unfit unfit_reason unreadable stopped }
        Ordinals: same { mqbridge::bridge::MessageIdAllocator }
        Origin: same { mqbridge::bridge::ExplainedProperty }
        Outcome: same { mqbridge::bridge::ExampleOutcome }
        Outgoing: same { mqbridge::bridge::OutgoingQueues }
        OutgoingState: enum { Idle Waiting Connected Failing{reason since attempt} Stopped }
        OutgoingState: impl { word }
        OutgoingStatus: struct { queue destination state reason failing_for_s attempt sent_messages expired_messages
            queue_messages queue_bytes queue_oldest_seconds last_acknowledged unacknowledged_messages final_acks_awaited
            next_resend_s }
        OwnName: enum { Configured AcceptAs Local Called }
        OwnNames: generic { new }
        OwnNames: impl { mean why }
        OwnQueues: impl { new }
        Parts: same { mqbridge::bridge::BridgeParts }
        Peek: impl { next next_with_packets left }
        PeekRow: struct { message_id label class reason origin set_aside_at bytes sent_at delivery }
        Plan: same { mqbridge::bridge::ReloadPlan }
        PrivateKeyStatus: struct { fingerprint bits published former }
        Purge: impl { tally step }
        QueueAdmin: impl { begin_export begin_import begin_move peek begin_purge begin_replay set_aside }
        QueueError: enum { Unknown{name nearest} Senseless{0} Busy{0} Underway{0} Store{0} Stopping }
        QueueFigures: same { mqbridge::bridge::QueueStats }
        QueueManagerStatus: struct { name guid version listen uptime_s }
        QueueObject: struct { path; .. }
        QueueStats: struct { name messages bytes oldest quota }
        QueueStatus: impl { has_no_route }
        QueueStatus: struct { name kind messages bytes oldest_age_s }
        Readiness: enum { Ready NotReady{0} }
        Record: struct { priority received_at marks reason frame }
        RecordReason: struct { origin class reason at }
        Refit: same { mqbridge::bridge::Reloader }
        RefusalCode: impl { UNKNOWN_QUEUE EXPIRED UNSENDABLE ALL }
        RefusalCode: struct { class reason }
        RefusalStatus: struct { route outcome class messages }
        Rejection: enum { NoDestination UnknownQueue{name nearest registered} OtherHost{name host}
            OtherQueueManager{machine own} NotADestination{name} NotTransactionalMessage{name}
            NotTransactionalQueue{name} HopCount{hops} Expired{age limit aim} TooLarge{size limit} BadSignature{0}
            WrongOwner{certificate wrong has_directory} Untrusted{certificate wrong} Unproven{signed} AccessDenied{list
            denied} Unopened{0} NotEncrypted NotPrivate QueueFull{0} }
        Rejection: impl { takes_its_turn is_for_others leaves_dead_letter has_no_queue terms }
        ReloadChanges: struct { routes connectors }
        ReloadInput: struct { config connectors routes directory }
        Reloadable<()>: impl { new now }
        Reloader: impl { counters plan plan_with carry_out }
        Renewal: same { mqbridge::bridge::ReloadInput }
        Replay: impl { counts step }
        ReplayCounts: struct { messages bytes destinations skipped unreadable; .. }
        ReplayRequest: generic { new }
        ReplayRequest: struct { queue conditions limit rate dry_run; .. }
        ReplyAddresses: generic { new }
        ReplyAddresses: impl { of }
        Resealer: same { mqbridge::bridge::Reencryptor }
        ReturnRouteStatus: struct { name queue connector destination state reason received_messages duplicates
            rejected_messages }
        RouteBalance: struct { route accepted delivered waiting kept discarded; .. }
        RouteEntry: struct { config queue private_id guid clock_skew handling signatures trust access object replies
            counters; .. }
        RouteFigures: same { mqbridge::bridge::RouteStats }
        RouteServices: struct { own clock_skew store replies opener sealer }
        RouteState: enum { Waiting Forwarding Failing{reason since} Stopped }
        RouteState: impl { word reason }
        RouteStates: impl { of }
        RouteStats: struct { name queue format_names destination connector is_required is_ready not_ready state reading
            latency refused waiting set_aside }
        RouteStatus: struct { name queue format_names connector state reason received_messages duplicates
            confirmed_messages rejected_messages dead_lettered_messages set_aside_messages queue_messages queue_bytes
            queue_oldest_seconds }
        RouteTable: generic { build }
        RouteTable: impl { entries by_path by_private_id by_guid registered_as nearest }
        RouteTableError: enum { Store{0} Trust{route why} Lost{0} PrivateId{id first second} }
        Sealer: same { mqbridge::bridge::MessageProtector }
        SendersList: same { mqbridge::bridge::AccessListSource }
        SessionFigures: same { mqbridge::bridge::SessionStats }
        SessionStats: struct { each open pending places tally }
        SessionStatus: struct { peer source_machine role age_s received_messages }
        SetAsideMessage: struct { message_id class reason origin at sent_at bytes delivery encrypted label body }
        SetAsideQueue: struct { name kind messages bytes newest not_shown }
        StartError: enum { Listen{0} Routes{0} Store{0} NoCertificate{0} Directory{0} NoConnector{route connector}
            Stopping{0} }
        StateBoard: same { mqbridge::bridge::RouteStates }
        StatusReport: struct { queue_manager ready not_ready rejected_without_route refusals final_acks_owed routes
            return_routes outgoing queues sessions directory connectors key_cache }
        Stopping: struct { }
        Tally: same { mqbridge::bridge::OperationCounts }
        Terms: same { mqbridge::bridge::RefusalCode }
        Verdict: enum { Taken LeadsElsewhere Refused }
        View: same { mqbridge::bridge::BridgeView }
    }
    mqbridge::bridge::translate {
        [Circumstances Contents ForwardedBody Found LeadsTo ProcessedBody ReplyQueueLookup Resealed Translated
            TranslationContext Unsendable Untranslatable encode frameworks to_amqp to_msmq]
        Circumstances: same { mqbridge::bridge::translate::TranslationContext }
        Contents: same { mqbridge::bridge::translate::ForwardedBody }
        ForwardedBody: enum { AsItCame Clear{0} Resealed{0} }
        Found: same { mqbridge::bridge::translate::ProcessedBody }
        LeadsTo: trait { queue }
        ProcessedBody: struct { contents marks }
        ReplyQueueLookup: trait { queue }
        Resealed: enum { Msmq{message provider} Jwe{0} }
        Translated: struct { destination message }
        TranslationContext: struct { fresh now acks leads_to }
        Unsendable: enum { NoDestination{0} Destination{0} Label{0} Header{name what} TooLarge{size limit} Wire{0} }
        Untranslatable: enum { RoutingKey{0} Extension{size limit} Expired{age limit} }
    }
    mqbridge::bridge::translate::frameworks {
        [FrameworkHeaders HeaderParseError MAX_HEADERS OMITTED UNPARSED Unparsed read recognise write]
        FrameworkHeaders: impl { get len is_empty iter }
        HeaderParseError: enum { NotUtf8{0} CutOff Xml{0} Root DocumentType Reference{0} TooDeep TooMany Json{line
            column} }
        Unparsed: same { mqbridge::bridge::translate::frameworks::HeaderParseError }
    }
    mqbridge::cli {
        [AddCertArgs AddMachineArgs BodyAs COMMIT CheckArgs Cli Command CompletionsArgs ConfigArgs DecodeArgs Delivery
            DirectoryArgs DirectoryCommand DirectoryFileCommand EncryptWith Exit ExplainArgs FoundInDomain ImportArgs
            InitArgs JsonArgs KeyArgs KeyCommand Lifetime LoginArgs ManualArgs MoveArgs Names NewKeyArgs ObjectArgs
            PeekArgs PurgeArgs QueueArgs QueueCommand QueueFileArgs RELEASE RegisterArgs ReloadArgs RetireArgs RouteArgs
            RouteCommand RunArgs Said SendArgs SignWith StatusArgs Surroundings VERSION VerifyArgs VersionArgs
            add_problems adopt check completions control_socket directory id init key load load_to_run
            load_without_directory manual parse print_json read register route_warning said_as_json show show_domain
            survey_line version]
        AddCertArgs: struct { config owner certificate ldif name groups json }
        AddMachineArgs: struct { config guid name addresses key_files certificates json }
        BodyAs: enum { AsIs ActivexString XmlString Xml }
        CheckArgs: struct { config online json }
        Cli: struct { command }
        Command: enum { Run{0} Check{0} Init{0} Id{0} Send{0} Status{0} Reload{0} Queue{0} Route{0} Directory{0} Key{0}
            Decode{0} Completions{0} Man{0} Version{0} }
        CompletionsArgs: struct { shell }
        ConfigArgs: struct { config }
        DecodeArgs: struct { file json body report key port }
        Delivery: enum { Express Recoverable Transactional }
        DirectoryArgs: struct { command }
        DirectoryCommand: enum { File{0} Register{0} Verify{0} }
        DirectoryFileCommand: enum { Check{0} Show{0} AddCert{0} AddMachine{0} }
        EncryptWith: struct { cipher key }
        Exit: enum { Done Failed Usage Configuration }
        ExplainArgs: struct { config names label app_specific body_type sender sender_machine response_queue delivery
            called json }
        FoundInDomain: struct { base_dn survey machine queues names }
        ImportArgs: struct { file queue into connector dry_run json }
        InitArgs: struct { config id json }
        JsonArgs: struct { config json }
        KeyArgs: struct { command }
        KeyCommand: enum { Show{0} New{0} Rotate{0} Retire{0} NewCert{0} }
        Lifetime: enum { For{0} Infinite }
        LoginArgs: struct { bind_dn password_file }
        ManualArgs: struct { folder }
        MoveArgs: struct { config from to conditions limit rate dry_run json }
        Names: struct { 0 }
        NewKeyArgs: struct { file json }
        ObjectArgs: struct { computer_dn base_dn foreign key_files }
        PeekArgs: struct { config queue limit body json }
        PurgeArgs: struct { config queue yes json }
        QueueArgs: struct { command }
        QueueCommand: enum { List{0} Peek{0} Move{0} Purge{0} Export{0} Import{0} }
        QueueCommand: impl { config }
        QueueFileArgs: struct { config queue file json }
        RegisterArgs: struct { config ldif missing apply create_computer take_over sites object login json }
        ReloadArgs: struct { config json log_level }
        RetireArgs: struct { config file former json }
        RouteArgs: struct { command }
        RouteCommand: enum { Explain{0} Import{0} }
        RunArgs: struct { config require_state }
        Said: generic { new }
        Said: impl { print }
        Said: struct { text json }
        SendArgs: struct { to host port label body body_file body_type body_as delivery wait_final priority
            correlation_id response_queue admin_queue app_specific time_to_reach_queue time_to_be_received
            extension_file sender sign encrypt count timeout json }
        SignWith: struct { key certificate }
        StatusArgs: struct { config json keys }
        Surroundings: struct { out err environment now }
        VerifyArgs: struct { config object login json }
        VersionArgs: struct { json }
    }
    mqbridge::cli::register {
        [LoginArgs ObjectArgs RegisterArgs VerifyArgs print_ldif]
        LoginArgs: same { mqbridge::cli::LoginArgs }
        ObjectArgs: same { mqbridge::cli::ObjectArgs }
        RegisterArgs: same { mqbridge::cli::RegisterArgs }
        VerifyArgs: same { mqbridge::cli::VerifyArgs }
    }
    mqbridge::commands {
        [BuiltIn BuiltInConnectors Cli Command CommandContext Exit Invocation Surroundings execute parse]
        BuiltIn: same { mqbridge::commands::BuiltInConnectors }
        BuiltInConnectors: struct { make_connector chatty_log_targets }
        Cli: same { mqbridge::cli::Cli }
        Command: same { mqbridge::cli::Command }
        CommandContext: same { mqbridge::cli::Surroundings }
        Exit: same { mqbridge::cli::Exit }
        Invocation: generic { parse }
        Invocation: impl { definition execute }
        Surroundings: same { mqbridge::cli::Surroundings }
    }
    mqbridge::config {
        [Accepts AckWanted Acknowledge ActiveConfig AdminConfig Amqp091Config Amqp10Config AmqpSource AmqpTarget AmqpUri
            AnyConnector Aside Authenticate BadRoutingKey BodyConversion BodyPolicy CipherChoice ClientCertificate
            Config ConnectorConfig Contents Delivery Destination DirectoryConfig ExtensionPolicy FailureDestination
            FileFingerprints FileUse Framework Hash HttpConfig InForce KeyCacheConfig KeysConfig LdapConfig LdapSecurity
            LdapUri LogConfig LogFormat LogLevel MsmqSource MsmqTarget NamedFile NotALogLevel NotAQuantity OnQuota
            Options ParseLogLevelError ParseQuantityError Password PasswordSource Placeholder Privacy Problem Problems
            Protection QueueManagerConfig Reseal ResealForm ReturnRoute Route RoutingKeyTemplate SecurityMode Senders
            Settings Severity Signature StoreConfig Summary TlsFiles Unpack Unroutable UriSource check_sendable
            check_sub_queue control_socket load parse_size parse_time private_key read_trust]
        Accepts: enum { NonTransactional Transactional Both }
        AckWanted: impl { any }
        AckWanted: struct { reach receive }
        Acknowledge: enum { Stored Safe Confirmed }
        ActiveConfig: impl { other_connectors other_routes take_over }
        ActiveConfig: struct { config contents }
        AdminConfig: struct { socket }
        Amqp10Config: struct { broker login }
        AmqpSource: struct { connector queue prefetch settle_after }
        AmqpTarget: struct { connector exchange routing_key is_address group_id content_type body max_in_flight
            strict_order extension_limit extension_policy unpack }
        AmqpUri: impl { parse read_file expose is_tls }
        AnyConnector: enum { Amqp091{0} Amqp10{0}; _ }
        AnyConnector: impl { broker }
        Aside: same { mqbridge::config::FailureDestination }
        Authenticate: enum { Optional Required }
        BodyConversion<()>: struct { form policy }
        BodyPolicy: enum { Pass SetAside }
        CipherChoice: enum { Aes128 Aes192 Aes256 Rc2 Rc4 Rsa512 }
        CipherChoice: impl { DEFAULT }
        ClientCertificate: same { connector_api::ClientCertificate }
        Config: impl { all_connectors directory_file needs_directory inspect }
        Config: struct { queue_manager store keys key_cache directory connectors other_connectors routes return_routes
            admin http log source_files named_files warnings }
        ConnectorConfig: enum { Amqp091{0} }
        Contents: same { mqbridge::config::FileFingerprints }
        Delivery: enum { Express Recoverable Transactional }
        Destination: enum { Fixed{0} ReplyTo }
        DirectoryConfig: enum { File{0} Ldap{0} }
        ExtensionPolicy: enum { Omit DeadLetter }
        FailureDestination: enum { DeadLetter SubQueue{0} Exchange{0} }
        FileFingerprints: impl { read }
        FileUse: enum { Public Secret Uris Authorities PrivateKey{min_bits} OurOwn }
        Framework: enum { NServiceBus Rebus }
        Framework: impl { word }
        Hash: enum { Md2 Md4 Md5 Sha1 Sha256 Sha512 }
        HttpConfig: struct { listen page hosts body_preview }
        InForce: same { mqbridge::config::ActiveConfig }
        KeyCacheConfig: struct { machines keys_per_machine lifetime }
        KeysConfig: struct { private_key_file of_providers former_key_files }
        LdapConfig: struct { uris base_dn bind_dn password ca_file connect_timeout timeout cache_lifetime }
        LdapSecurity: enum { Ldaps StartTls }
        LdapUri: impl { parse }
        LdapUri: struct { security host port }
        LogConfig: struct { format level repeat_limit }
        LogFormat: enum { Auto Text Json Journald }
        LogLevel: enum { Error Warn Info Debug Trace }
        LogLevel: impl { WORDS word }
        MsmqSource: impl { guid_at is_proven_by_directory }
        MsmqSource: struct { queue private_id guid accepts acknowledge authenticate privacy senders in_directory
            min_hash min_signature trust ciphers quota on_quota ignore_expiry journal }
        MsmqTarget: struct { queue delivery time_to_reach_queue time_to_be_received body_type body journal dead_letter
            acknowledgments carry_headers pack quota }
        NamedFile: impl { inspect }
        NamedFile: struct { path used_as config_file line key }
        NotALogLevel: same { mqbridge::config::ParseLogLevelError }
        NotAQuantity: same { mqbridge::config::ParseQuantityError }
        OnQuota: enum { Hold Refuse }
        ParseLogLevelError: struct { }
        Password: impl { new expose }
        PasswordSource: enum { Given{0} File{0} }
        PasswordSource: impl { read }
        Placeholder: enum { Label Queue Class AppSpecific SenderMachine }
        Placeholder: impl { name }
        Privacy: enum { Optional None Required }
        Problem: struct { severity file line key text }
        Problems: impl { and errors warnings iter is_fine }
        Protection: enum { Transparent Own{sign encrypt} }
        QueueManagerConfig: impl { is_called }
        QueueManagerConfig: struct { name accept_as state_dir listen ping max_sessions max_message clock_skew
            handshake_timeout slow_sender_timeout idle_timeout retry_interval retry_interval_max ping_first
            connect_timeout insecure_nacks shutdown_timeout }
        Reseal: struct { machine form }
        ResealForm: enum { Msmq Jwe }
        ReturnRoute: impl { signs }
        ReturnRoute: struct { name from to protection required }
        Route: struct { name from to mode reseal refused unroutable required }
        RoutingKeyTemplate: generic { render }
        RoutingKeyTemplate: impl { MAX_LENGTH fixed }
        SecurityMode: enum { Transparent NonTransparent }
        Senders: enum { Everyone Listed{0} }
        Senders: impl { named }
        Settings: generic { load }
        Settings: impl { split summary }
        Severity: enum { Error Warning }
        Signature: enum { V1 V2 V3 }
        StoreConfig: struct { quota journal_quota dead_letter_quota }
        Summary: struct { 0 }
        TlsFiles: same { connector_api::TlsFiles }
        Unpack: enum { Only{0} Auto }
        Unpack: impl { word }
        Unroutable: enum { Retry SetAside{0} }
        UriSource: enum { Given{0} File{0} }
        UriSource: impl { read brokers }
    }
    mqbridge::daemon {
        [DaemonError MakeConnector Process STORE_FILE require_state shield_memory store_options]
        DaemonError: enum { Identity{0} NoState{state_dir what} Store{0} Start{0} Listen{0} Socket{0} Directory{0}
            Connector{name why} Lost{0} System{what source} }
        Process: impl { begin run run_with }
    }
    mqbridge::directory {
        [AccountState Answer CertificateDigest Condition Directory DirectoryHealth Host Machine MachineAddress NoKey
            NotAMachineAddress NotAPathName ParseMachineAddressError PathName PrivacyLevel PublicKeys Queue Reach
            Reachability RegistrationStatus Standing Unavailable User UserQuery cached digest file ldap published
            registration]
        CertificateDigest: struct { 0 }
        Condition: same { mqbridge::directory::DirectoryHealth }
        Directory: trait { is_kept_elsewhere name condition advice user_by_sid user_by_certificate machine_by_guid
            machine_by_name queue_by_guid queue_by_path user_by_sid_anew machine_by_guid_anew queue_by_path_anew
            account_state user_for machine_of_queue lacks_machine names_of_groups }
        DirectoryHealth: struct { kind reach cache }
        Host: enum { Ip{0} Name{0} }
        Machine: impl { key_for key_for_jwe }
        Machine: struct { guid name addresses keys has_damaged_keys certificates has_damaged_certificates }
        MachineAddress: struct { host port }
        NotAMachineAddress: same { mqbridge::directory::ParseMachineAddressError }
        PathName: impl { identity is_private }
        PathName: struct { machine queue }
        PrivacyLevel: enum { None Optional Body }
        PrivacyLevel: impl { of_attribute }
        PublicKeys: impl { all named }
        PublicKeys: struct { base enhanced aes }
        Queue: struct { path guid private_id access is_transactional authenticate privacy quota_kib }
        Reach: same { mqbridge::directory::Reachability }
        Reachability: enum { Untried Reachable{server} Unreachable{since reason} }
        RegistrationStatus: enum { Agrees Differs{0} Missing }
        RegistrationStatus: impl { of_queue of_manager complaint_of_queue complaint_of_manager }
        Standing: same { mqbridge::directory::RegistrationStatus }
        Unavailable: struct { reason }
        User: struct { sid name groups group_sids certificates has_damaged_certificates }
    }
    mqbridge::directory::cached {
        [CacheCounts CacheReport CachedDirectory]
        CacheCounts: struct { hits misses lookups }
        CacheReport: impl { total }
        CacheReport: struct { users_by_sid users_by_certificate machines_by_guid machines_by_name queues_by_guid
            queues_by_path }
        CachedDirectory: impl { new forget report }
    }
    mqbridge::directory::file {
        [EditError FileDirectory NameMatch NewCertificate NewMachine NewUser Snapshot WhoseName add_certificate
            add_machine groups read read_for whose_name]
        EditError: enum { Faulty{0} WouldBeFaulty{0} Refused{0} Write{path why} }
        FileDirectory: impl { open open_for missed of path adopt snapshot }
        NameMatch: enum { Known UserWithoutDomain{0} Nobodys{hint} }
        NewCertificate: struct { owner file new_user }
        NewMachine: struct { guid name addresses key_files certificates }
        NewUser: struct { name groups }
        Snapshot: impl { is_empty users machines queues user_by_sid user_by_certificate machine_by_guid machine_by_name
            queue_by_guid queue_by_path }
        WhoseName: same { mqbridge::directory::file::NameMatch }
    }
    mqbridge::directory::ldap {
        [Account DirectoryCounts LdapDirectory Registrar Survey inspect]
        Account: enum { Group Distribution User{0} Elsewhere{0} Nobody }
        DirectoryCounts: impl { warning }
        DirectoryCounts: struct { server users machines queues is_registered }
        LdapDirectory: impl { account names_of survey new forget try_servers }
        Registrar: impl { open server nothing_below_base computer_named sites signers find apply }
        Survey: same { mqbridge::directory::ldap::DirectoryCounts }
    }
    mqbridge::directory::published {
        [BadDescriptor Malformed PublishedKeys SignCertificates access_list add_sign_certificate read_public_keys
            read_sign_certificates sign_certificate_identifier write_public_keys write_sign_certificates]
        BadDescriptor: enum { TooShort{0} Revision{0} Absolute Offset{offset size} Owner ListCut ListRevision{0}
            Entry{number} }
        Malformed: enum { TooShort{value size least} Length{value said least} Damaged{value} }
        PublishedKeys: struct { keys unknown damaged }
        SignCertificates: struct { certificates damaged }
    }
    mqbridge::directory::registration {
        [Attribute Change Choices ExistingObjects Finding Found MAX_COMPUTER_NAME Object RegisteredQueue Registration
            RegistrationOptions UnloadedKey UnreadKey UnreadableCertificates as_foreign changes child computer_account
            computer_name first_certificate has_too_long_a_name render report signing too_long_a_name]
        Attribute: struct { name values is_kept }
        Change: enum { Add{what object} Modify{what dn removed replaced added} }
        Choices: same { mqbridge::directory::registration::RegistrationOptions }
        ExistingObjects: impl { ATTRIBUTES computer_alone queue }
        ExistingObjects: struct { computer manager queues }
        Finding: struct { is_good text next }
        Found: same { mqbridge::directory::registration::ExistingObjects }
        Object: impl { values is_foreign guid }
        Object: struct { dn attributes }
        RegisteredQueue: struct { name route common_name guid has_own_guid object takes_both }
        Registration: impl { new }
        Registration: struct { name accepted options computer create_computer certificate manager keys queues }
        RegistrationOptions: struct { computer_dn create_computer foreign has_others_keys sites }
        UnloadedKey: struct { provider file process }
        UnreadKey: same { mqbridge::directory::registration::UnloadedKey }
    }
    mqbridge::identity {
        [Alone CreatedParts Former FormerKey FormerKeyCard FormerKeySelector IDENTITY_FILE Identity IdentityCard
            IdentityError KeyLock Made PrivateKeys PublicKeyCard PublishedKey Retired RetiredKey Rotated RotationError
            RotationResult inspect_state new_key_file]
        Alone: same { mqbridge::identity::KeyLock }
        CreatedParts: struct { identity key }
        Former: same { mqbridge::identity::FormerKeySelector }
        FormerKey: struct { key file number }
        FormerKeyCard: impl { of }
        FormerKeyCard: struct { file number bits fingerprint }
        FormerKeySelector: enum { Number{0} File{0} }
        Identity: generic { adopt certificate_of_now certificate_or_create renew_certificate rotate open_or_create }
        Identity: impl { card certificate_file certificate retire open }
        Identity: struct { guid created key key_file }
        IdentityCard: struct { name guid created names public_keys former_keys }
        IdentityError: enum { Absent{0} StateDirectory{path why} Read{path why} Write{path why} Damaged{path why}
            PrivateKey{0} Key{path why} Exists{0} PublishedFormer{0} TooManyFormer{state_dir count} Busy{0}
            Certificate{path why} }
        KeyLock: impl { COMMAND BRIDGE wait }
        Made: same { mqbridge::identity::CreatedParts }
        PrivateKeys: impl { open keyring }
        PrivateKeys: struct { published former }
        PublicKeyCard: impl { of of_published purpose }
        PublicKeyCard: struct { providers bits fingerprint pem publickeyblob }
        PublishedKey: struct { key file providers }
        Retired: same { mqbridge::identity::RetiredKey }
        RetiredKey: struct { file remains_in }
        Rotated: same { mqbridge::identity::RotationResult }
        RotationError: enum { Identity{0} Configured{0} Full{count} NotFormer{what state_dir there} Published{0}
            Link{file target} ConfiguredFormer{0} }
        RotationResult: struct { identity former_file former certificate }
    }
    mqbridge::mqqb {
        [Moment remote sequence session timers wire]
        Moment: same { msmq::Moment }
    }
    mqbridge::mqqb::remote {
        [Access Answer Call Connection Cursor EndReceive Endpoint Fragment Interface MAX_ANSWER_SIZE Ntlm PduSummary
            QueueHandle QueuedPacket RemoteMessage RpcError SecurityContext SecurityError Status]
        Access: same { msmq::remote::Access }
        Answer: same { msmq::remote::Answer }
        Call<()>: same { msmq::remote::Call<()> }
        Connection: same { msmq::remote::Connection }
        Cursor: same { msmq::remote::Cursor }
        EndReceive: same { msmq::remote::EndReceive }
        Endpoint: same { msmq::remote::Endpoint }
        Fragment: same { msmq::remote::Fragment }
        Interface: same { msmq::remote::Interface }
        Ntlm: same { msmq::remote::Ntlm }
        PduSummary: same { msmq::remote::PduSummary }
        QueueHandle: same { msmq::remote::QueueHandle }
        QueuedPacket: same { msmq::remote::QueuedPacket }
        RemoteMessage: same { msmq::remote::RemoteMessage }
        RpcError: same { msmq::remote::RpcError }
        SecurityContext: trait { auth_type first_token last_token signature_len seal unseal }
        SecurityError: same { msmq::remote::SecurityError }
        Status: same { msmq::remote::Status }
    }
    mqbridge::mqqb::sequence {
        [Acknowledged Epochs IncomingSequence Lives Numbering OrderAckSchedule OrderCheck OutgoingSequence Place
            ResendSchedule SendAction SequenceNumbering SequencePosition Step Turn]
        Acknowledged: same { msmq::sequence::Acknowledged }
        Epochs: same { msmq::sequence::Epochs }
        IncomingSequence: same { msmq::sequence::IncomingSequence }
        Lives: same { msmq::sequence::Epochs }
        Numbering: same { msmq::sequence::SequenceNumbering }
        OrderAckSchedule: same { msmq::sequence::OrderAckSchedule }
        OrderCheck: same { msmq::sequence::OrderCheck }
        OutgoingSequence: same { msmq::sequence::OutgoingSequence }
        Place: same { msmq::sequence::SequencePosition }
        ResendSchedule: same { msmq::sequence::ResendSchedule }
        SendAction: same { msmq::sequence::SendAction }
        SequenceNumbering: same { msmq::sequence::SequenceNumbering }
        SequencePosition: same { msmq::sequence::SequencePosition }
        Step: same { msmq::sequence::SendAction }
        Turn: same { msmq::sequence::OrderCheck }
    }
    mqbridge::mqqb::session {
        [CloseCause Event Outgoing Receipt SendToken Session SessionMessageCounts SessionSettings Settled Tally]
        CloseCause: same { msmq::session::CloseCause }
        Event: same { msmq::session::Event }
        Outgoing: same { msmq::session::Outgoing }
        Receipt: same { msmq::session::Receipt }
        SendToken: same { msmq::session::SendToken }
        Session: same { msmq::session::Session }
        SessionMessageCounts: same { msmq::session::SessionMessageCounts }
        SessionSettings: same { msmq::session::SessionSettings }
        Settled: same { msmq::session::Settled }
        Tally: same { msmq::session::SessionMessageCounts }
    }
    mqbridge::mqqb::timers {
        [Timer Timers]
        Timer: same { msmq::timers::Timer }
        Timers: same { msmq::timers::Timers }
    }
    mqbridge::mqqb::wire {
        [AckRequest AddressList BaseHeader ConnectionParameters DebugHeader DeliveryMode DirectField DirectName
            EstablishConnection FinalAckBody FormatName FormatNameError Frame FrameCutter FrameSplitter Guid
            InternalHeader ListElement ListName MAX_PACKET_SIZE Malformed MalformedReason MessageClass MessageId
            MessageProperties MultiQueueHeader MultiQueueSignature NotAMessageId NotASid OperatingSystem OrderAckBody
            Packet Padding PiggyBackedSession Ping Protocol QueueField QueuePath QueueSuffix Reason SecurityHeader
            SecurityItem SenderId SessionAck SessionHeader Sid SoapHeader SoapSection SystemQueue TransactionHeader
            TxSequenceId UndecodableMessage Unreadable UserHeader UserKind UserMessage WideText append_session_header]
        AckRequest: same { msmq::wire::AckRequest }
        AddressList: same { msmq::wire::AddressList }
        BaseHeader: same { msmq::wire::BaseHeader }
        ConnectionParameters: same { msmq::wire::ConnectionParameters }
        DebugHeader: same { msmq::wire::DebugHeader }
        DeliveryMode: same { msmq::wire::DeliveryMode }
        DirectField: same { msmq::wire::DirectField }
        DirectName: same { msmq::wire::DirectName }
        EstablishConnection: same { msmq::wire::EstablishConnection }
        FinalAckBody: same { msmq::wire::FinalAckBody }
        FormatName: same { msmq::wire::FormatName }
        FormatNameError: same { msmq::wire::FormatNameError }
        Frame: same { msmq::wire::Frame }
        FrameCutter: same { msmq::wire::FrameSplitter }
        FrameSplitter: same { msmq::wire::FrameSplitter }
        Guid: same { msmq::wire::Guid }
        InternalHeader: same { msmq::wire::InternalHeader }
        ListElement: same { msmq::wire::ListElement }
        ListName: same { msmq::wire::ListName }
        Malformed: same { msmq::wire::Malformed }
        MalformedReason: same { msmq::wire::MalformedReason }
        MessageClass: same { msmq::wire::MessageClass }
        MessageId: same { msmq::wire::MessageId }
        MessageProperties: same { msmq::wire::MessageProperties }
        MultiQueueHeader: same { msmq::wire::MultiQueueHeader }
        MultiQueueSignature: same { msmq::wire::MultiQueueSignature }
        NotAMessageId: same { msmq::wire::NotAMessageId }
        NotASid: same { msmq::wire::NotASid }
        OperatingSystem: same { msmq::wire::OperatingSystem }
        OrderAckBody: same { msmq::wire::OrderAckBody }
        Packet: same { msmq::wire::Packet }
        Padding: same { msmq::wire::Padding }
        PiggyBackedSession: same { msmq::wire::PiggyBackedSession }
        Ping: same { msmq::wire::Ping }
        Protocol: same { msmq::wire::Protocol }
        QueueField: same { msmq::wire::QueueField }
        QueuePath: same { msmq::wire::QueuePath }
        QueueSuffix: same { msmq::wire::QueueSuffix }
        Reason: same { msmq::wire::MalformedReason }
        SecurityHeader: same { msmq::wire::SecurityHeader }
        SecurityItem: same { msmq::wire::SecurityItem }
        SenderId: same { msmq::wire::SenderId }
        SessionAck: same { msmq::wire::SessionAck }
        SessionHeader: same { msmq::wire::SessionHeader }
        Sid: same { msmq::wire::Sid }
        SoapHeader: same { msmq::wire::SoapHeader }
        SoapSection: same { msmq::wire::SoapSection }
        SystemQueue: same { msmq::wire::SystemQueue }
        TransactionHeader: same { msmq::wire::TransactionHeader }
        TxSequenceId: same { msmq::wire::TxSequenceId }
        UndecodableMessage: same { msmq::wire::UndecodableMessage }
        Unreadable: same { msmq::wire::UndecodableMessage }
        UserHeader: same { msmq::wire::UserHeader }
        UserKind: same { msmq::wire::UserKind }
        UserMessage: same { msmq::wire::UserMessage }
        WideText: same { msmq::wire::WideText }
    }
    mqbridge::net {
        [Anonymous Arrival Clock Consignment DialError Dialed Intake LabelCounters Lane Lanes LanesParts LinkSettings
            ListenError Listener LocalSession LocalSessionError Located MessageHandler OutgoingSession Peer PeerLocation
            PingResponder Places QueueBrowser ReceivedMessage Reception RemoteError RemoteErrorKind RemoteLogin
            RemoteMachine RemoteQueue RemoteTrace RetrySchedule RpcConnection SendRequest Sender SenderError
            SessionChoice SessionCloser SessionCounts SessionEnd SessionHandle SessionHandler SessionLimits SessionPool
            SessionPoolConfig SessionReport SessionRole SessionTally Sessions SettlementHandle Stop StopSwitch
            TracedStep TurnedAway Unreachable Verdict Way WordCounters connect dial open_port resolve]
        Anonymous: same { msmq::net::Anonymous }
        Arrival: same { msmq::net::ReceivedMessage }
        Clock: same { msmq::net::Clock }
        Consignment: same { msmq::net::SendRequest }
        DialError: same { msmq::net::DialError }
        Dialed: same { msmq::net::OutgoingSession }
        Intake: trait { receive receive_unreadable begin_burst end_burst }
        LabelCounters: same { msmq::net::LabelCounters }
        Lane: same { msmq::net::SessionHandle }
        Lanes: same { msmq::net::SessionPool }
        LanesParts: same { msmq::net::SessionPoolConfig }
        LinkSettings: same { msmq::net::LinkSettings }
        ListenError: same { msmq::net::ListenError }
        Listener: same { msmq::net::Listener }
        LocalSession: same { msmq::net::LocalSession }
        LocalSessionError: same { msmq::net::LocalSessionError }
        Located: same { msmq::net::PeerLocation }
        MessageHandler: trait { receive receive_unreadable begin_burst end_burst }
        OutgoingSession: same { msmq::net::OutgoingSession }
        Peer: same { msmq::net::Peer }
        PeerLocation: same { msmq::net::PeerLocation }
        PingResponder: same { msmq::net::PingResponder }
        Places: same { msmq::net::SessionLimits }
        QueueBrowser: same { msmq::net::QueueBrowser }
        ReceivedMessage: same { msmq::net::ReceivedMessage }
        Reception: trait { begin ready stands_in_for }
        RemoteError: same { msmq::net::RemoteError }
        RemoteErrorKind: same { msmq::net::RemoteErrorKind }
        RemoteLogin: trait { context }
        RemoteMachine: same { msmq::net::RemoteMachine }
        RemoteQueue: same { msmq::net::RemoteQueue }
        RemoteTrace: same { msmq::net::RemoteTrace }
        RetrySchedule: same { msmq::net::RetrySchedule }
        RpcConnection: same { msmq::net::RpcConnection }
        SendRequest: same { msmq::net::SendRequest }
        Sender: same { msmq::Sender }
        SenderError: same { msmq::SenderError }
        SessionChoice: same { msmq::net::SessionChoice }
        SessionCloser: same { msmq::net::SessionCloser }
        SessionCounts: same { msmq::net::SessionCounts }
        SessionEnd: same { msmq::net::SessionCloser }
        SessionHandle: same { msmq::net::SessionHandle }
        SessionHandler: trait { begin ready stands_in_for }
        SessionLimits: same { msmq::net::SessionLimits }
        SessionPool: same { msmq::net::SessionPool }
        SessionPoolConfig: same { msmq::net::SessionPoolConfig }
        SessionReport: same { msmq::net::SessionReport }
        SessionRole: same { msmq::net::SessionRole }
        SessionTally: same { msmq::net::SessionCounts }
        Sessions: same { msmq::net::Sessions }
        SettlementHandle: same { msmq::net::SettlementHandle }
        Stop: same { msmq::net::Stop }
        StopSwitch: same { msmq::net::StopSwitch }
        TracedStep: same { msmq::net::TracedStep }
        TurnedAway: same { msmq::net::TurnedAway }
        Unreachable: same { msmq::net::Unreachable }
        Verdict: same { msmq::net::SettlementHandle }
        Way: same { msmq::net::SessionChoice }
        WordCounters: same { msmq::net::LabelCounters }
    }
    mqbridge::security {
        [Access AccessDenied AccessEntry AccessList Authenticity BadAuthority BadJwe BadSignature BodyEncryptionKey
            CacheFigures CacheLimits CannotSeal CannotSealJwe CannotSign CarriedSignature Certificate CertificateError
            ChainPosition Cipher CipherPolicy Claimant ClaimedSender ClearBody DecryptError DecryptedJwe DirectoryAnswer
            EncryptError EncryptedBody EncryptionParameters Flight FormatNameLists Groups HashAlgorithm Holding Jwe
            JweDecryptError JweEncryptError KeyCache KeyCacheStats KeyError KeyForm KeyUnwrapFuture KeyUnwrapGuard
            Keyring Landing Lookup OpenedJwe OpenedSignature Owner Permit PrivateKey PrivateKeyInfo Proof ProvenKey
            Provider PublicKey QueueNames Reading ReceivedJwe RecoveredSignature SealedBody SealedWith SealingKey
            SendKeyCache SenderIdentity SignError SignatureClaim SignatureForm SignatureLayout SignaturePolicy
            SignatureVersion Signer Trust Trusted Trustee Unopened UnopenedJwe Untrusted UnwrappedKeys UserCertificate
            VerifiedSignature Whose WrongOwner]
        Access: enum { Allow Deny }
        AccessDenied: enum { Denied NotAllowed NoSenderId QueueManager Unreadable{0} }
        AccessEntry: struct { access trustee }
        AccessList: generic { new unreadable }
        AccessList: impl { everyone entries why_unreadable permit permit_user }
        Authenticity: enum { Unsigned Proven{0} }
        Authenticity: impl { of proof }
        BadAuthority: enum { NoCertificate PrivateKey NotPem NotX509{0} NoAuthority{0} MayNotSign{0} NameConstraints{0}
            UnknownSignature{0} ShortKey{at bits} }
        BadJwe: enum { Algorithm{0 1} Compressed Critical ShortKey{0} Closed; _ }
        BadSignature: enum { NoCertificate Certificate{0} UnknownHash{0} ObsoleteHash{0} WeakHash{found least}
            ShortKey{found least} LongKey{0} Exponent{0} Length{found modulus} NotOpened{0} LabelWithNul
            WeakVersion{found least} HashDiffers }
        BadSignature: impl { is_unread }
        BodyEncryptionKey: generic { generate }
        BodyEncryptionKey: impl { provider cipher seal }
        CacheFigures: same { mqbridge::security::KeyCacheStats }
        CacheLimits: struct { machines keys_per_machine lifetime }
        CannotSeal: same { mqbridge::security::EncryptError }
        CannotSealJwe: same { mqbridge::security::JweEncryptError }
        CannotSign: same { mqbridge::security::SignError }
        CarriedSignature: impl { of }
        CarriedSignature: struct { value versions }
        Certificate: generic { internal }
        Certificate: impl { from_der der key digest names }
        CertificateError: enum { NotX509 NotRsa Key{0} NotMade{0} }
        ChainPosition: enum { Senders Intermediate }
        Cipher: enum { Aes128 Aes192 Aes256 Rc2 Rc4 }
        Cipher: impl { ALL from_calg calg name }
        CipherPolicy: struct { ciphers min_key_bits }
        Claimant: same { mqbridge::security::ClaimedSender }
        ClaimedSender: generic { of }
        ClaimedSender: impl { sender is_registered owner }
        ClearBody: generic { open }
        ClearBody: impl { of plaintext sealed_with is_ambiguous }
        DecryptError: enum { Cipher{0} ShortKey{found least} Closed }
        DecryptedJwe: struct { plaintext content_type }
        DirectoryAnswer: enum { Unavailable Unknown Certificates{0} Damaged{0} }
        EncryptError: enum { NoSuchCipher{provider cipher} Failed Encrypted }
        EncryptedBody: impl { of source provider cipher encryption_key open }
        EncryptionParameters: struct { provider cipher key_bits form }
        Flight: same { mqbridge::security::KeyUnwrapGuard }
        FormatNameLists: enum { Destination DestinationWithPadding All AllWithPadding }
        Groups: struct { names sids }
        HashAlgorithm: enum { Md2 Md4 Md5 Sha1 Sha256 Sha512 }
        HashAlgorithm: impl { from_calg calg }
        Holding: same { mqbridge::security::PrivateKeyInfo }
        Jwe: generic { seal open }
        Jwe: impl { as_str }
        JweDecryptError: enum { Form Algorithm{0} Closed }
        JweEncryptError: struct { }
        KeyCache: impl { new look_up put sweep clear figures }
        KeyCacheStats: struct { hits misses joined evictions rsa_operations machines keys }
        KeyError: enum { Pkcs1 Encrypted Der NotAKey NotAPublicKey Size{0} Exponent Generation Encoding }
        KeyForm: enum { AsTransported ZeroSalt Effective40 }
        KeyUnwrapGuard: impl { land }
        Keyring: generic { unwrap }
        Keyring: impl { MAX_KEYS_PER_PROVIDER MAX_FORMER MAX_BITS new put retire opens_all_of holdings published }
        Landing: same { mqbridge::security::KeyUnwrapFuture }
        Lookup: enum { Hit{0} Miss{0} Joined{0} }
        OpenedJwe: same { mqbridge::security::DecryptedJwe }
        OpenedSignature: same { mqbridge::security::RecoveredSignature }
        Owner: same { mqbridge::security::SenderIdentity }
        PrivateKey: generic { generate }
        PrivateKey: impl { BITS from_file from_pem to_pem public }
        PrivateKeyInfo: struct { fingerprint bits published former }
        Proof: same { mqbridge::security::VerifiedSignature }
        Provider: enum { Base Enhanced Aes }
        Provider: impl { ALL of_privacy_level privacy_level name type_code min_key_bits key_size }
        PublicKey: impl { MIN_BITS MAX_BITS MIN_JWE_BITS from_blob from_pem bits to_pem fingerprint thumbprint to_blob }
        QueueNames: enum { Property Wire WireWithPadding Name NameWithoutNul PropertyWithoutNul PropertyLower
            PropertyShort PropertyLowerShort }
        Reading: same { mqbridge::security::SignatureLayout }
        ReceivedJwe: generic { open }
        ReceivedJwe: impl { read }
        RecoveredSignature: impl { certificate verify }
        SealedBody: same { mqbridge::security::EncryptedBody }
        SealedWith: same { mqbridge::security::EncryptionParameters }
        SealingKey: same { mqbridge::security::BodyEncryptionKey }
        SendKeyCache: generic { key_for }
        SendKeyCache: impl { new }
        SenderIdentity: generic { of }
        SenderIdentity: impl { sender is_proven }
        SignError: enum { ObsoleteHash{0} NoName NoLists OtherKey Failed{0} }
        SignatureClaim: impl { of certificate open }
        SignatureForm: enum { Property Wire }
        SignatureLayout: struct { queue_names label_with_nul absent_connector_as_zeros same_as_admin_repeated lists
            ciphertext digest_info big_endian }
        SignaturePolicy: impl { MAX_KEY_BITS MAX_EXPONENT }
        SignaturePolicy: struct { min_hash min_key_bits min_version }
        SignatureVersion: enum { V1 V2 V3 }
        SignatureVersion: impl { signature_type }
        Signer: generic { sign }
        Signer: struct { key certificate hash form }
        Trust: impl { MIN_BITS add_pem has_root judge trace }
        Trustee: enum { Everyone Sid{0} Group{0} }
        Unopened: same { mqbridge::security::DecryptError }
        UnopenedJwe: same { mqbridge::security::JweDecryptError }
        Untrusted: enum { SelfIssued UnknownIssuer IssuerSignature IssuerAlgorithm Expired{whose until}
            NotYetValid{whose from} Version Usage Authority Constraint Other{0} }
        UnwrappedKeys: impl { operations }
        UserCertificate: impl { decode_all encode_all }
        UserCertificate: struct { identifier certificate }
        VerifiedSignature: impl { certificate version hash reading described }
        Whose: same { mqbridge::security::ChainPosition }
        WrongOwner: enum { DirectoryUnavailable UnknownSender OtherCertificate DamagedRegistration Malformed{0} }
    }
    mqbridge::store {
        [BrokerMessageDigest BrokerMessageKey Depth Enqueued Foreign ForeignKey HeadState IfFull InSequence Instead Keep
            Latest LatestMessages Medium NewMessage Note NoteCategory NoteEntry Noted Offer OfferCallback OverflowAction
            Position Pulse QueueId Reader Reason Refusal RetentionQueue ReturnAddress SequenceKey SequenceState SetAside
            Store StoreCondition StoreError StoreOptions StoredMessage Stream Subject Transfer TransferItem Transferred
            VolumeSpace Waiter WritePolicy WriterLiveness Writing queues_in]
        BrokerMessageKey: struct { key may_be_repeated }
        Depth: struct { messages bytes }
        Enqueued: enum { Stored{0} Duplicate Refused{used quota kept} OutOfTurn{0 1} }
        Foreign: same { mqbridge::store::BrokerMessageKey }
        HeadState: struct { queue messages oldest newest }
        IfFull: enum { Stop Remove }
        InSequence: struct { key place from }
        Instead: same { mqbridge::store::OverflowAction }
        Keep: same { mqbridge::store::RetentionQueue }
        Latest: same { mqbridge::store::LatestMessages }
        LatestMessages: struct { messages unreadable }
        Medium: trait { length read set_length write sync }
        NewMessage: struct { queue priority frame received_at duplicate_key sequence foreign marks queue_quota
            counts_too stream companions if_full }
        Note: impl { new }
        NoteCategory: enum { Machine Queue }
        Offer: struct { message id writing may_be_repeated waiter }
        OfferCallback: trait { taken settled take_decoded }
        OverflowAction: struct { answers dead_letter }
        Position: impl { priority arrival of_lowest_priority }
        Pulse: same { mqbridge::store::WriterLiveness }
        QueueId: impl { number }
        Reader: impl { next wait rewind skip }
        Reason: enum { None KeepOr{0} Set{0} }
        Refusal: struct { sequence received_at stream companions }
        RetentionQueue: struct { queue quota }
        ReturnAddress: impl { UNKNOWN is_known }
        ReturnAddress: struct { ip direct }
        SequenceKey: struct { source destination }
        SequenceState: struct { last seen from }
        SetAside: struct { origin class reason at }
        Store: generic { submit refuse refuse_without_queue replace }
        Store: impl { offer write_head checkpoint heads head_filled is_any_in_head end_stream condition commits
            has_lost_its_writer pulse note notes queue queue_when_made open_queue drop_queues find queues transfer shift
            message begin_life set_aside set_aside_with requeue limit remove_keeping restore open open_on sequences
            ready remove remove_with take_ordinals expire_history reader snapshot latest depth total_depth oldest
            look_for_file close }
        StoreCondition: struct { used quota file volume commits failures is_writable }
        StoreError: enum { Full{used quota} QueueFull{used quota} NoMemory Interrupted VolumeFull{free reserve}
            InUse{place pid} Unreadable{position reason} NoSuchQueue{0} Disk{0} Missing{0} Closed }
        StoreOptions: struct { quota history_lifetime history_rows }
        StoredMessage: struct { position frame received_at may_be_repeated marks reason }
        Stream: impl { new is_broken began_late }
        Subject: same { mqbridge::store::NoteCategory }
        Transfer: struct { from to items reason quota if_full }
        TransferItem: struct { position is_repeat companions }
        Transferred: struct { moved removed stopped }
        VolumeSpace: struct { size free reserve }
        Waiter: trait { taken settled take_decoded }
        WritePolicy: enum { AtOnce Late Never }
        WriterLiveness: struct { turns is_at_disk }
        Writing: same { mqbridge::store::WritePolicy }
    }
    mqbridge::telemetry {
        [Counters GAP GENUINE Kind LabelCounters Latency LatencyReading Metric OPENED OutwardCounter OutwardCounters
            OutwardReading Refusal RouteCounter RouteCounters RouteReading STALE SessionSkew Skew SkewReading UNOPENED
            UNREAD WordCounters log millis]
        Counters: impl { rejected refusals reloaded reloads rejected_by }
        Counters: struct { signatures bodies out_of_sequence outward skew; .. }
        Kind: enum { Express Recoverable Transactional }
        LabelCounters: same { msmq::net::LabelCounters }
        Latency: generic { confirmed }
        Latency: impl { BOUNDS stored at_least read }
        LatencyReading: struct { cumulative sum }
        Metric: struct { name help labels }
        OutwardCounter: enum { Sent Resent Expired OrderAcks }
        OutwardCounter: impl { metric }
        OutwardCounters: impl { expired order_ack read sent resent }
        OutwardReading: impl { of }
        OutwardReading: struct { sent resent expired order_acks }
        Refusal: struct { route reason class }
        RouteCounter: enum { Express Recoverable Transactional ReceivedBytes Duplicates Held Confirmed Retried Returned
            Expired DeadLettered SetAside Unparsed InFlight UnreadBodies }
        RouteCounter: impl { metric }
        RouteCounters: impl { duplicate held retried returned expired dead_lettered set_aside unparsed unread_body read
            received confirmed in_flight }
        RouteCounters: struct { latency; .. }
        RouteReading: impl { of received }
        RouteReading: struct { express recoverable transactional received_bytes duplicates held confirmed retried
            returned expired dead_lettered set_aside unparsed in_flight unread_bodies }
        SessionSkew: impl { note settle }
        Skew: impl { largest }
        SkewReading: struct { ahead behind }
        WordCounters: same { msmq::net::LabelCounters }
    }
    mqbridge::telemetry::log {
        [JOURNAL_SOCKET LogError LogHandle LogLayer Record Sink init layer]
        LogError: enum { AlreadyStarted Thread{0} }
        LogHandle: impl { apply level set_level change_level settle flush }
        Record: struct { line datagram }
        Sink: trait { put flush }
    }
    testkit {
        [BrokerOptions BrokerProfile Browser Call Certificates Domain Issuer Mono NetworkNamespace Outage PackagingTools
            PortBlock PrivateBroker PrivateCluster PrivateDomain PrivatePrometheus ProtonBroker Proxy Release
            SKIP_FILE_VARIABLE ScapyServer ScratchDir Screen ScriptedBroker SharedBroker SharedDomain TestkitError Tls
            TokenServer Wine actionlint dotnet freeze install_cppcheck_if_missing install_journald_if_missing
            install_jq_if_missing install_manual_judges_if_missing install_rsyslog_if_missing
            install_valgrind_if_missing left_out node_with_amqplib powershell require skip wait_until_closed
            windows_sysroot]
        BrokerOptions: struct { plugins tls release }
        BrokerProfile: enum { Generic ServiceBus Artemis ActiveMq IbmMq; _ }
        Browser: impl { install_if_missing running hurry open resize evaluate picture requests complaints }
        Call: impl { answer frame refuse }
        Call: struct { channel method arguments }
        Certificates: impl { make authority_file server_file server_key_file client_file client_key_file }
        Domain: impl { CONTROLLER kerberos_config_file add_user_with_password export_keytab lock_out_after
            set_user_attribute bad_password_count logon_count BASE_DN ADMINISTRATOR PASSWORD at uri plain_uri address
            authority_file directory samba_tool add_user ldapmodify ldapsearch ldapsearch_as ldapsearch_below }
        Issuer: struct { secret lifetime outage requests issued tunnels }
        Mono: impl { installed compile command }
        NetworkNamespace: impl { new id run enter }
        Outage: enum { Silent Throttled{0} Answer{0 1} }
        PackagingTools: impl { install_if_missing container_engine cargo_deny install_emulator_if_missing }
        PackagingTools: struct { }
        PortBlock: impl { SIZE claim port }
        PrivateBroker: impl { install_if_missing running new start kill restart pause resume rabbitmqctl cpu_time uri
            tls_uri port tls_port management_port certificates directory }
        PrivateCluster: impl { SIZE running running_with nodes cut_off rejoin }
        PrivateDomain: impl { install_if_missing running start kill pause resume domain }
        PrivatePrometheus: impl { install_if_missing promtool running ask }
        ProtonBroker: impl { install_if_missing running with_profile port uri order state restart accepted }
        Proxy: impl { to refusing refusing_for port uri bytes_forwarded cut refuse_new_connections drop_connections heal
            limit_rate stall }
        Release: enum { Packaged Newest }
        Release: impl { VARIABLE word of_this_run install_if_missing }
        ScapyServer: impl { USER PASSWORD install_if_missing running anonymous mapper_port rpc_port create_queue push
            remaining calls }
        ScratchDir: impl { new path }
        Screen: struct { width height scale dark }
        ScriptedBroker: generic { start }
        ScriptedBroker: impl { uri }
        SharedBroker: impl { VARIABLE NEWEST_VARIABLE uri newest_uri start }
        SharedDomain: impl { VARIABLE open }
        TestkitError: enum { Missing{program remedy} Install{command output} Command{command output} NoPorts{wanted from
            to} NotStarted{server seconds reason log} NotRunning{0} NoDomain{0} NoAddress Shared{0} Io{what source} }
        TestkitError: impl { is_unavailable }
        Tls: enum { Off Plain Mutual }
        TokenServer: impl { TENANT_ID CLIENT_ID TOKEN_PREFIX start token authority_host http_url ca_file issuer }
        Wine: impl { installed compile command }
    }
}
