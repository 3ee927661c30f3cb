//! Former names of public types, kept so that programs written for a released version still compile.
//!
//! Each module here is re-exported, hidden from the documentation, by the module that had the names.

pub(crate) mod admin_page {
    pub use crate::admin::page::{HistoryExcerpt as Excerpt, SeriesKind as Subject};
}

pub(crate) mod admin_reload {
    pub use crate::admin::reload::{ReloadProblem as Fault, ReloadReply as Asked, ReloadRequests as Requests};
}

pub(crate) mod admin_socket {
    pub use crate::admin::socket::{ControlError as AskError, ControlHandler as ControlDesk};
}

pub(crate) mod bridge {
    pub use crate::bridge::{
        AccessListSource as SendersList, AuthenticationFlags as Marks, BodyDecryptor as Opener,
        BodyHandling as Handling, BridgeParts as Parts, BridgeSnapshot as Figures, BridgeView as View,
        ChangedNames as Differences, ConnectorStats as ConnectorFigures, DecryptionStats as OpenerFigures,
        DirectoryAccess as Listed, DirectoryStats as DirectoryFigures, ExampleOutcome as Outcome,
        ExplainError as Cannot, ExplainedProperty as Origin, ExplanationRow as Line, ImportCounts as Imported,
        Ingress as Desk, MessageIdAllocator as Ordinals, MessageProtector as Sealer, MoveRequest as MoveOrder,
        NameExplanation as Element, OperationCounts as Tally, OutgoingQueues as Outgoing, QueueAdmin as InternalQueues,
        QueueStats as QueueFigures, Reencryptor as Resealer, RefusalCode as Terms, ReloadChanges as Changes,
        ReloadInput as Renewal, ReloadPlan as Plan, Reloadable as Live, Reloader as Refit, RouteServices as Foundation,
        RouteStates as StateBoard, RouteStats as RouteFigures, SessionStats as SessionFigures,
        SetAsideMessage as AsideMessage, SetAsideQueue as AsideQueue,
    };
}

pub(crate) mod bridge_translate {
    pub use crate::bridge::translate::{
        ForwardedBody as Contents, ProcessedBody as Found, ReplyQueueLookup as LeadsTo,
        TranslationContext as Circumstances,
    };
}

pub(crate) mod bridge_translate_frameworks {
    pub use crate::bridge::translate::frameworks::HeaderParseError as Unparsed;
}

pub(crate) mod commands {
    pub use crate::commands::{BuiltInConnectors as BuiltIn, CommandContext as Surroundings};
}

pub(crate) mod config {
    pub use crate::config::{
        ActiveConfig as InForce, FailureDestination as Aside, FileFingerprints as Contents,
        ParseLogLevelError as NotALogLevel, ParseQuantityError as NotAQuantity,
    };
}

pub(crate) mod directory {
    pub use crate::directory::{
        DirectoryHealth as Condition, ParseMachineAddressError as NotAMachineAddress, Reachability as Reach,
        RegistrationStatus as Standing,
    };
}

pub(crate) mod directory_file {
    pub use crate::directory::file::NameMatch as WhoseName;
}

pub(crate) mod directory_ldap {
    pub use crate::directory::ldap::DirectoryCounts as Survey;
}

pub(crate) mod directory_registration {
    pub use crate::directory::registration::{
        ExistingObjects as Found, RegistrationOptions as Choices, UnloadedKey as UnreadKey,
    };
}

pub(crate) mod identity {
    pub use crate::identity::{
        CreatedParts as Made, FormerKeySelector as Former, KeyLock as Alone, RetiredKey as Retired,
        RotationResult as Rotated,
    };
}

pub(crate) mod security {
    pub use crate::security::{
        BodyEncryptionKey as SealingKey, ChainPosition as Whose, ClaimedSender as Claimant, DecryptError as Unopened,
        DecryptedJwe as OpenedJwe, EncryptError as CannotSeal, EncryptedBody as SealedBody,
        EncryptionParameters as SealedWith, JweDecryptError as UnopenedJwe, JweEncryptError as CannotSealJwe,
        KeyCacheStats as CacheFigures, KeyUnwrapFuture as Landing, KeyUnwrapGuard as Flight, PrivateKeyInfo as Holding,
        RecoveredSignature as OpenedSignature, SenderIdentity as Owner, SignError as CannotSign,
        SignatureLayout as Reading, VerifiedSignature as Proof,
    };
}

pub(crate) mod store {
    pub use crate::store::{
        BrokerMessageDigest as ForeignKey, BrokerMessageKey as Foreign, LatestMessages as Latest,
        NoteCategory as Subject, NoteEntry as Noted, OfferCallback as Waiter, OverflowAction as Instead,
        RetentionQueue as Keep, WritePolicy as Writing, WriterLiveness as Pulse,
    };
}

pub(crate) mod telemetry {
    pub use crate::telemetry::LabelCounters as WordCounters;
}

pub(crate) mod capture {
    pub use crate::commands::decode::capture::{CaptureCounts as Tally, CapturedPacket as Sighting};
}
