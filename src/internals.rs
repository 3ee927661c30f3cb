//! The items that the tests, benchmarks and fuzz targets of this repository use. They can change in any version.
//!
//! They are listed by name, so that the lint `dead_code` sees everything else.

pub mod admin {

    pub mod client {
        pub use crate::admin::client::ask_status;
    }

    pub mod http {
        pub use crate::admin::http::Endpoint;
    }

    pub mod page {
        pub use crate::admin::page::{
            EVERY, HTML, History, Hosts, ICON, KEPT, Page, PageOptions, PageStatus, SCRIPT, STYLE, SetAside,
        };
    }

    pub mod socket {
        pub use crate::admin::socket::{ControlHandler, ControlSocket};
    }
}

pub mod bridge {
    #[cfg(fuzzing)]
    pub use crate::bridge::check_ledger;
    pub use crate::bridge::{
        Audience, BodyForm, Bridge, BridgeParts, Condition, Credentials, Disclosure, Example, ExampleDelivery,
        ExampleEncryption, ExampleOutcome, ExplainedProperty, Explainer, FIRST_PRIVATE_ID, ImportCounts,
        KeyCacheStatus, MessageIdAllocator, Move, NameExplanation, OperationCounts, OutgoingStatus, PeekDetail,
        PeekedMessage, QueueAdmin, QueueError, QueueStatus, Readiness, Record, RefusalCode, ReloadChanges, ReloadInput,
        ReplayCounts, RouteBalance, RouteStatus, Selector, SenderList, SenderStatus, Status, Verdict,
    };

    pub mod translate {

        pub mod frameworks {
            pub use crate::bridge::translate::frameworks::{
                FrameworkHeaders, MAX_HEADERS, OMITTED, UNPARSED, read, recognise, write,
            };
        }
    }
}

pub mod commands {
    pub use crate::commands::{Cli, Command, CommandContext, Exit};

    pub mod configuration {
        pub use crate::commands::configuration::{ConfigArgs, control_socket};
    }

    pub mod decode {

        pub mod capture {
            pub use crate::commands::decode::capture::{
                CaptureCounts, CaptureError, CapturedPacket, Ports, is_capture, read_capture,
            };
        }

        pub mod inspection {
            pub use crate::commands::decode::inspection::DecodeOptions;
        }

        pub mod packets {
            pub use crate::commands::decode::packets::{
                Content, DecodeInputError, DecodedRange, bytes_in, cut_one, in_words, packet_to_json, ping_to_json,
            };
        }
    }

    pub mod send {
        pub use crate::commands::send::{Delivery, Lifetime, run};
    }

    pub mod status {
        pub use crate::commands::status::{StatusArgs, render, run};
    }
}

pub mod config {
    pub use crate::config::{
        Accepts, ActiveConfig, Authenticate, Config, DirectoryConfig, Expiry, ExtensionPolicy, FailureDestination,
        FileFingerprints, Framework, HttpConfig, LdapConfig, LdapSecurity, LdapUri, LogConfig, LogFormat, LogLevel,
        OnQuota, Password, PasswordSource, Placeholder, Privacy, Problem, Problems, Route, SecurityMode, Senders,
        Signature, Unpack, Unroutable, UriSource, control_socket, load,
    };
}

pub mod daemon {
    pub use crate::daemon::{STORE_FILE, require_state};
}

pub mod directory {
    pub use crate::directory::{
        AccountState, Answer, CacheMode, CertificateDigest, Directory, Host, Machine, MachineAddress, PathName,
        PrivacyLevel, PublicKeys, Queue, Unavailable, User, UserDetail, UserKey, UserQuery, digest,
    };

    pub mod cached {
        pub use crate::directory::cached::{CacheCounts, CachedDirectory};
    }

    pub mod file {
        pub use crate::directory::file::{FileDirectory, Snapshot, read};
    }

    pub mod ldap {
        pub use crate::directory::ldap::{Account, LdapDirectory};
    }

    pub mod published {
        pub use crate::directory::published::{
            BadDescriptor, Malformed, access_list, add_sign_certificate, read_public_keys, read_sign_certificates,
            write_public_keys, write_sign_certificates,
        };
    }

    pub mod registration {
        pub use crate::directory::registration::{first_certificate, render};
    }
}

pub mod identity {
    pub use crate::identity::{CreatedParts, Identity, IdentityError};
}

pub mod security {
    pub use crate::security::{
        Access, AccessDenied, AccessEntry, AccessList, Authenticity, BadAuthority, BadJwe, BadSignature,
        BodyEncryptionKey, CacheLimits, Certificate, CertificateError, ChainPosition, Cipher, CipherPolicy,
        ClaimedSender, ClearBody, DecryptError, DecryptedJwe, DirectoryAnswer, EncryptError, EncryptedBody,
        FormatNameLists, Groups, HashAlgorithm, Jwe, KeyCache, KeyError, KeyForm, Keyring, Lookup, LookupKind,
        PrivateKey, ProvenKey, Provider, PublicKey, QueueNames, ReceivedJwe, SendKeyCache, SenderIdentity, SignError,
        SignatureForm, SignatureLayout, SignaturePolicy, SignatureVersion, Signer, Trust, Trustee, Untrusted,
        UnwrappedKeys, VerifiedSignature, WrongOwner,
    };
}

pub mod store {
    pub use crate::store::{
        BrokerMessageKey, Depth, Enqueued, IfFull, InSequence, Medium, NewMessage, Note, NoteCategory, Offer,
        OfferCallback, OverflowAction, Position, QueueId, Reader, Reason, Refusal, RetentionQueue, ReturnAddress,
        SequenceKey, SetAside, Store, StoreError, StoreOptions, StoredMessage, Stream, Transfer, TransferItem,
        WritePolicy, WriterLiveness, queues_in,
    };
}

pub mod telemetry {

    pub mod line {
        pub use crate::telemetry::line::Layout;
    }

    pub mod log {
        pub use crate::telemetry::log::{LogError, LogHandle, Record, Sink, init, layer};
    }
}
