use std::fmt;

/// The code of an RPC fault, or the result of a method. `Display` adds the names of the well-known ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Status(u32);

impl Status {
    pub(crate) const OK: Self = Self(0);
    pub(crate) const ACCESS_DENIED: Self = Self(5);
    pub(crate) const UNKNOWN_AUTHN_SERVICE: Self = Self(0x6D3);
    pub(crate) const NOT_REGISTERED: Self = Self(0x16C9_A0D6);

    pub(crate) const fn new(code: u32) -> Self {
        Self(code)
    }

    /// Returns the number.
    pub const fn code(self) -> u32 {
        self.0
    }

    /// Returns whether a server reports a failed login with this fault. MS-RPCE 3.3.1.5.2.1 leaves the code open.
    pub(crate) const fn refuses_login(self) -> bool {
        let is_win32 = matches!(self.0, 5 | 0x525..=0x533 | 0x569 | 0x701 | 0x721 | 0x773 | 0x775);
        // Only the kernel's logon codes (MS-ERREF 2.3.1): Message Queuing uses others for the errors of a queue.
        let is_ntstatus = matches!(
            self.0,
            0xC000_0064 | 0xC000_006A | 0xC000_006D
                ..=0xC000_0072
                    | 0xC000_015B
                    | 0xC000_018C
                    | 0xC000_018D
                    | 0xC000_0193
                    | 0xC000_0224
                    | 0xC000_0234
                    | 0xC000_0413
                    | 0xC000_0418
        );
        // `nca_s_proto_error`, and any code of SSPI.
        is_win32 || is_ntstatus || matches!(self.0, 0x1C01_000B | 0x8009_0300..=0x8009_03FF)
    }

    /// MS-MQRR 3.1.4.7 lists these three codes, and does not say which one an empty queue gives.
    pub(crate) const fn means_no_message(self) -> bool {
        matches!(self.0, 0xC00E_001B | 0xC00E_001D | 0xC00E_0088)
    }

    /// Like the next two methods, it accepts the code of Message Queuing and that of the kernel (MS-MQMP 3.1.4.2).
    #[cfg(feature = "remote")]
    pub(crate) const fn means_queue_in_use(self) -> bool {
        matches!(self.0, 0xC00E_0009 | 0xC000_0043)
    }

    #[cfg(feature = "remote")]
    pub(crate) const fn means_missing_right(self) -> bool {
        matches!(self.0, 0xC00E_0025 | 0xC000_0022)
    }

    #[cfg(feature = "remote")]
    pub(crate) const fn means_missing_queue(self) -> bool {
        matches!(self.0, 0xC00E_0003 | 0xC00E_005A | 0xC000_0034)
    }

    const fn name(self) -> Option<&'static str> {
        Some(match self.0 {
            5 => "ERROR_ACCESS_DENIED",
            0x52E => "ERROR_LOGON_FAILURE",
            0x532 => "ERROR_PASSWORD_EXPIRED",
            0x533 => "ERROR_ACCOUNT_DISABLED",
            0x6BB => "RPC_S_SERVER_TOO_BUSY",
            0x6D3 => "RPC_S_UNKNOWN_AUTHN_SERVICE",
            0x6F7 => "RPC_X_BAD_STUB_DATA",
            0x721 => "RPC_S_SEC_PKG_ERROR",
            0x775 => "ERROR_ACCOUNT_LOCKED_OUT",
            0x16C9_A0D6 => "EPT_S_NOT_REGISTERED",
            0x1C00_001A => "nca_s_fault_context_mismatch",
            0x1C01_0002 => "nca_s_op_rng_error",
            0x1C01_0003 => "nca_s_unk_if",
            0x1C01_000B => "nca_s_proto_error",
            0x8009_030C => "SEC_E_LOGON_DENIED",
            0xC000_0008 => "STATUS_INVALID_HANDLE",
            0xC000_0022 => "STATUS_ACCESS_DENIED",
            0xC000_0034 => "STATUS_OBJECT_NAME_NOT_FOUND",
            0xC000_0043 => "STATUS_SHARING_VIOLATION",
            0xC000_006D => "STATUS_LOGON_FAILURE",
            0xC000_0234 => "STATUS_ACCOUNT_LOCKED_OUT",
            0xC000_0418 => "STATUS_NTLM_BLOCKED",
            0xC00E_0001 => "MQ_ERROR",
            0xC00E_0003 => "MQ_ERROR_QUEUE_NOT_FOUND",
            0xC00E_0006 => "MQ_ERROR_INVALID_PARAMETER",
            0xC00E_0007 => "MQ_ERROR_INVALID_HANDLE",
            0xC00E_0008 => "MQ_ERROR_OPERATION_CANCELLED",
            0xC00E_0009 => "MQ_ERROR_SHARING_VIOLATION",
            0xC00E_000B => "MQ_ERROR_SERVICE_NOT_AVAILABLE",
            0xC00E_0013 => "MQ_ERROR_NO_DS",
            0xC00E_001B => "MQ_ERROR_IO_TIMEOUT",
            0xC00E_001C => "MQ_ERROR_ILLEGAL_CURSOR_ACTION",
            0xC00E_001D => "MQ_ERROR_MESSAGE_ALREADY_RECEIVED",
            0xC00E_001E => "MQ_ERROR_ILLEGAL_FORMATNAME",
            0xC00E_0020 => "MQ_ERROR_UNSUPPORTED_FORMATNAME_OPERATION",
            0xC00E_0025 => "MQ_ERROR_ACCESS_DENIED",
            0xC00E_0027 => "MQ_ERROR_INSUFFICIENT_RESOURCES",
            0xC00E_0045 => "MQ_ERROR_UNSUPPORTED_ACCESS_MODE",
            0xC00E_004B => "MQ_ERROR_QUEUE_NOT_AVAILABLE",
            0xC00E_0050 => "MQ_ERROR_TRANSACTION_USAGE",
            0xC00E_0056 => "MQ_ERROR_STALE_HANDLE",
            0xC00E_005A => "MQ_ERROR_QUEUE_DELETED",
            0xC00E_0067 => "MQ_ERROR_DEPEND_WKS_LICENSE_OVERFLOW",
            0xC00E_0088 => "MQ_ERROR_MESSAGE_NOT_FOUND",
            0xC00E_009C => "MQ_ERROR_MESSAGE_LOCKED_UNDER_TRANSACTION",
            _ => return None,
        })
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => write!(f, "{name}, 0x{:08X}", self.0),
            None => write!(f, "0x{:08X}", self.0),
        }
    }
}

impl fmt::Debug for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
