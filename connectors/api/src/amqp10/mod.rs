//! Reads the encoding of AMQP 1.0. The connector for 0-9-1 needs that too, because RabbitMQ leaves parts of a message
//! in it when it converts between the two.

mod body;
mod encoded_value;
mod values;

pub use self::body::{BodySections, ENCODED, correct_charset, is_encoded};
pub use self::encoded_value::{EncodedValue, Section, code};
pub use self::values::{COEFFICIENT_BITS, EXPONENT_BIAS, UUID_PREFIX, id_text, seconds, value};
