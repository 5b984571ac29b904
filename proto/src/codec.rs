//! Between messages and tonic's buffers. Its own codec takes 8 KiB in each direction of each call, and decodes through a buffer
//! that is slow to advance.

use std::marker::PhantomData;

use prost::{Message, bytes::Buf as _};
use tonic::{
    Status,
    codec::{BufferSettings, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

/// Most messages fit. For the others room is made once.
const BUFFER_BYTES: usize = 512;
/// The messages of a stream leave together up to this size.
const BATCH_BYTES: usize = 32 << 10;

/// Sends `Out`, and receives `In`.
pub(crate) struct Codec<Out, In>(PhantomData<(Out, In)>);

/// One direction.
pub(crate) struct Half<M>(PhantomData<M>);

impl<Out, In> Default for Codec<Out, In> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<Out: Message + 'static, In: Message + Default + 'static> tonic::codec::Codec for Codec<Out, In> {
    type Encode = Out;
    type Decode = In;
    type Encoder = Half<Out>;
    type Decoder = Half<In>;

    fn encoder(&mut self) -> Half<Out> {
        Half(PhantomData)
    }

    fn decoder(&mut self) -> Half<In> {
        Half(PhantomData)
    }
}

impl<M: Message> Encoder for Half<M> {
    type Item = M;
    type Error = Status;

    fn encode(&mut self, message: M, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        message.encode_raw(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
    }
}

impl<M: Message + Default> Decoder for Half<M> {
    type Item = M;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<M>, Status> {
        // Fields are copied. A shared one, such as a small log entry in a cache, would keep the stream's whole buffer alive.
        let message = M::decode(buffer.chunk());
        buffer.advance(buffer.remaining());
        message.map(Some).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use tonic::{Streaming, codegen::tokio_stream::Stream as _};

    use super::*;
    use crate::v1::Forward;

    #[test]
    fn a_decoded_field_keeps_no_other_bytes_alive() {
        let sent = Forward { command: "small".into(), ..Forward::default() };
        let frame = [&[0, 0, 0, 0, sent.encoded_len() as u8], &sent.encode_to_vec()[..]].concat();
        let body = String::from_utf8(frame.repeat(2)).unwrap();
        let mut stream =
            std::pin::pin!(Streaming::new_request(Half::<Forward>(PhantomData), body, None, None));
        for _ in 0..2 {
            let Poll::Ready(Some(Ok(received))) =
                stream.as_mut().poll_next(&mut Context::from_waker(Waker::noop()))
            else {
                panic!("the body has two messages")
            };
            assert!(received.command.is_unique());
            assert_eq!(received, sent);
        }
    }
}
