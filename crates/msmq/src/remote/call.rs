use bytes::Bytes;

use super::RpcError;

/// The request of one RPC method, with the decoder for its answer of type `T`.
#[derive(Debug)]
pub struct Call<T> {
    pub(super) opnum: u16,
    pub(super) stub: Vec<u8>,
    pub(super) decode: fn(&Bytes) -> Result<T, RpcError>,
}

impl<T> Call<T> {
    /// Returns the method's number.
    pub const fn opnum(&self) -> u16 {
        self.opnum
    }

    /// Returns the encoded parameters.
    pub fn stub(&self) -> &[u8] {
        &self.stub
    }

    /// Decodes the data of the response. A status other than success is [`RpcError::Failed`].
    pub fn decode(&self, answer: &Bytes) -> Result<T, RpcError> {
        (self.decode)(answer)
    }
}
