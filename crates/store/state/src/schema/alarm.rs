//! The bucket `alarm`. The key is the encoded `AlarmMember`, the value is empty.

use bytes::Bytes;
use pintle_mvcc::Bucket;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::AlarmMember;

use super::{RecordWrite, record_error};
use crate::Error;

pub(crate) fn alarm_put(alarm: &AlarmMember) -> RecordWrite {
    RecordWrite::put(Bucket::Alarm, alarm.encode_to_vec(), Bytes::new())
}

pub(crate) fn alarm_deleted(alarm: &AlarmMember) -> RecordWrite {
    RecordWrite::delete(Bucket::Alarm, alarm.encode_to_vec())
}

pub(crate) fn read_alarm(key: &[u8]) -> Result<AlarmMember, Error> {
    AlarmMember::decode(key).map_err(|error| record_error(Bucket::Alarm, key, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_is_stored_in_its_key() {
        let alarm = AlarmMember { member_id: 7, alarm: 1 };
        let record = alarm_put(&alarm);
        assert_eq!(record.key.as_ref(), [0x08, 7, 0x10, 1]);
        assert_eq!(record.value, Some(Bytes::new()));
        assert_eq!(read_alarm(&record.key).expect("decodes its own encoding"), alarm);
        assert_eq!(alarm_deleted(&alarm).key, record.key);
    }

    #[test]
    fn a_corrupt_alarm_without_a_member_is_two_bytes() {
        let record = alarm_put(&AlarmMember { member_id: 0, alarm: 2 });
        assert_eq!(record.key.as_ref(), [0x10, 2]);
        assert!(read_alarm(b"\xff").is_err());
    }
}
