//! Tests with one caller.

use bytes::Bytes;
use carnax_core::checksum;
use carnax_core::offset::ByteRange;

use super::{assert_mismatch, assert_not_found, put, read};
use crate::error::ObjectStoreError;
use crate::payload::Payload;
use crate::store::{DELETE_BATCH_KEYS_MAX, GetRange, LIST_PAGE_KEYS_MAX, ObjectStore};

pub(super) async fn put_creates_an_object_once(store: &dyn ObjectStore) {
    let key = "put/once";
    assert_not_found(&store.head(key).await);
    assert_not_found(&store.get(key, GetRange::WholeUpTo(9)).await);

    let chunks = vec![Bytes::from_static(b"one "), Bytes::new(), Bytes::from_static(b"object")];
    let payload = Payload::new(chunks);
    assert_eq!(payload.crc32c(), checksum::crc32c(b"one object"));
    store.put_if_absent(key, payload.clone()).await.expect("the key is free");

    let head = store.head(key).await.expect("the object exists");
    assert_eq!((head.size, head.crc32c), (10, Some(payload.crc32c())));
    let (bytes, version) = store.get(key, GetRange::WholeUpTo(10)).await.expect("the object exists");
    assert_eq!((&bytes[..], &version), (&b"one object"[..], &head.version));
    let rejected = store.get(key, GetRange::WholeUpTo(9)).await;
    assert!(matches!(rejected, Err(ObjectStoreError::TooLarge { size: 10, limit: 9, .. })), "{rejected:?}");

    for again in [payload, Payload::from(Bytes::from_static(b"other"))] {
        let rejected = store.put_if_absent(key, again).await;
        assert!(matches!(rejected, Err(ObjectStoreError::AlreadyExists { .. })), "{rejected:?}");
    }
    assert_eq!(read(store, key).await, "one object", "a rejected put has no effect");
    assert_eq!(store.head(key).await.expect("the object exists").version, version);

    put(store, "put/empty", b"").await;
    let head = store.head("put/empty").await.expect("the object exists");
    assert_eq!((head.size, head.crc32c), (0, Some(0)));
    assert_eq!(read(store, "put/empty").await, "");
}

pub(super) async fn ranges_are_exact_or_rejected(store: &dyn ObjectStore) {
    let key = "range/object";
    put(store, key, b"0123456789").await;
    let get = |start, length| store.get(key, ByteRange { start, length }.into());
    for (start, length, expected) in [(0, 10, "0123456789"), (0, 1, "0"), (3, 4, "3456"), (9, 1, "9")] {
        assert_eq!(get(start, length).await.expect("within the object").0, expected);
    }
    for (start, length) in [(0, 11), (9, 2), (10, 1), (1 << 40, 1), (0, u64::MAX), (5, 1 << 62)] {
        let rejected = get(start, length).await;
        assert!(
            matches!(rejected, Err(ObjectStoreError::ShortRead { size: 10, .. })),
            "{start}+{length} {rejected:?}"
        );
    }
    for (start, length) in [(0, 0), (5, 0), (10, 0), (u64::MAX, 1)] {
        let rejected = get(start, length).await;
        assert!(matches!(rejected, Err(ObjectStoreError::Invalid { .. })), "{start}+{length} {rejected:?}");
    }
    assert_not_found(&store.get("range/absent", ByteRange { start: 0, length: 1 }.into()).await);
}

pub(super) async fn a_swap_requires_the_expected_version(store: &dyn ObjectStore) {
    let key = "swap/object";
    let swap =
        |expected, bytes: &'static [u8]| store.compare_and_swap(key, expected, Bytes::from_static(bytes));
    let first = swap(None, b"first").await.expect("the key is free");
    assert_mismatch(&swap(None, b"taken").await);
    let (bytes, version) = store.get(key, GetRange::WholeUpTo(99)).await.expect("the object exists");
    assert_eq!((&bytes[..], &version), (&b"first"[..], &first));
    let second = swap(Some(first.clone()), b"second").await.expect("the version matches");
    assert_ne!(first, second);
    assert_mismatch(&swap(Some(first), b"late").await);
    let third = swap(Some(second.clone()), b"third3").await.expect("the version matches");
    assert_ne!(second, third);
    let head = store.head(key).await.expect("the object exists");
    assert_eq!((head.size, &head.version), (6, &third));
    assert_eq!(read(store, key).await, "third3");

    let deleted = store.delete_many(&[key.to_owned()]).await;
    assert!(matches!(deleted[..], [Ok(())]), "{deleted:?}");
    // A missing object has no version.
    assert_mismatch(&swap(Some(third), b"gone").await);
    swap(None, b"anew").await.expect("the key is free again");

    put(store, "swap/put", b"put").await;
    let version = store.head("swap/put").await.expect("the object exists").version;
    let swapped = store.compare_and_swap("swap/put", Some(version), Bytes::from_static(b"swapped")).await;
    assert_eq!(
        store.head("swap/put").await.expect("the object exists").version,
        swapped.expect("the version matches")
    );
}

pub(super) async fn pages_are_in_byte_order(store: &dyn ObjectStore) {
    let mut keys =
        ["list/a-b", "list/a/b", "list/a/b-", "list/a0", "list/b/c/d", "list/ü", "list2", "lisT/x"];
    for key in &keys {
        put(store, key, b"12345").await;
    }
    keys.sort();
    for prefix in ["list", "list/", "list/a", "list/a/", "list/a/b-", "list/b/c/", "list2", "nothing/"] {
        let expected: Vec<&str> = keys.iter().copied().filter(|key| key.starts_with(prefix)).collect();
        for limit in [1, 2, 3, LIST_PAGE_KEYS_MAX] {
            let mut listed = Vec::new();
            let mut after = String::new();
            loop {
                let page = store.list(prefix, &after, limit).await.expect("a list");
                assert!(page.objects.len() <= limit && page.objects.iter().all(|object| object.size == 5));
                let Some(last) = page.objects.last() else { break assert!(!page.more) };
                after.clone_from(&last.key);
                listed.extend(page.objects.into_iter().map(|object| object.key));
                if !page.more {
                    break;
                }
            }
            assert_eq!(listed.iter().collect::<Vec<_>>(), expected, "{prefix} by {limit}");
        }
    }
    let page = store.list("list/", "list/a/", 2).await.expect("a list");
    let found: Vec<_> = page.objects.iter().map(|object| object.key.as_str()).collect();
    assert_eq!(found, ["list/a/b", "list/a/b-"], "start_after need not be a key, and is excluded");
    assert_eq!(store.list("list/", "list/zz", 9).await.expect("a list").objects.len(), 1, "ü sorts after z");
    assert!(store.list("list/", "m", 9).await.expect("a list").objects.is_empty());
    for limit in [0, LIST_PAGE_KEYS_MAX + 1] {
        assert!(matches!(store.list("", "", limit).await, Err(ObjectStoreError::Invalid { .. })));
    }
}

pub(super) async fn special_characters_are_supported_and_invalid_keys_rejected(store: &dyn ObjectStore) {
    let long = format!("odd/{}/{}", "n".repeat(255), "m".repeat(255));
    let odd = [
        "odd/a b",
        "odd/a+b",
        "odd/a%2Fb",
        "odd/ä€🦀",
        "odd/?x=1&y#z",
        "odd/'\"<>&;:@$*(!)~",
        "odd/a..b",
        &long,
    ];
    for key in odd {
        put(store, key, b"odd").await;
        assert_eq!(read(store, key).await, "odd", "{key}");
    }
    let mut sorted: Vec<&str> = odd.to_vec();
    sorted.sort_unstable();
    let page = store.list("odd/", "", LIST_PAGE_KEYS_MAX).await.expect("a list");
    assert_eq!(page.objects.iter().map(|object| object.key.as_str()).collect::<Vec<_>>(), sorted);
    let deleted = store.delete_many(&odd.map(str::to_owned)).await;
    assert!(deleted.iter().all(Result::is_ok), "{deleted:?}");
    assert!(store.list("odd/", "", 9).await.expect("a list").objects.is_empty());

    let too_long = "k".repeat(256);
    for key in [
        "",
        "/",
        "/etc/passwd",
        "../outside",
        "bad/../../outside",
        "bad//key",
        "bad/",
        "a\0b",
        ".carnax/x",
        &too_long,
    ] {
        let payload = Payload::from(Bytes::from_static(b"bad"));
        let swap = store.compare_and_swap(key, None, Bytes::new());
        let deleted = store.delete_many(&[key.to_owned()]).await;
        for rejected in [
            store.put_if_absent(key, payload).await.err(),
            swap.await.err(),
            store.get(key, GetRange::WholeUpTo(9)).await.err(),
            store.head(key).await.err(),
            deleted.into_iter().next().and_then(Result::err),
        ] {
            assert!(matches!(rejected, Some(ObjectStoreError::Invalid { .. })), "{key:?} {rejected:?}");
        }
    }
}

pub(super) async fn deleting_is_idempotent_and_returns_a_result_per_key(store: &dyn ObjectStore) {
    let keys: Vec<String> = (0..5).map(|number| format!("delete/{number}")).collect();
    for key in &keys {
        put(store, key, b"x").await;
    }
    let mut keys_to_delete: Vec<String> =
        (0..=DELETE_BATCH_KEYS_MAX).map(|number| format!("delete/absent/{number}")).collect();
    keys_to_delete.insert(0, keys[1].clone());
    keys_to_delete.insert(500, "delete//bad".to_owned());
    keys_to_delete.push(keys[3].clone());
    let results = store.delete_many(&keys_to_delete).await;
    assert_eq!(results.len(), keys_to_delete.len());
    for (key, result) in keys_to_delete.iter().zip(&results) {
        assert_eq!(result.is_ok(), key != "delete//bad", "{key} {result:?}");
    }
    let left = store.list("delete/", "", 9).await.expect("a list").objects;
    assert_eq!(left.iter().map(|object| &object.key).collect::<Vec<_>>(), [&keys[0], &keys[2], &keys[4]]);
    assert_not_found(&store.head(&keys[1]).await);
    put(store, &keys[1], b"again").await;
    assert_eq!(read(store, &keys[1]).await, "again");
    assert!(store.delete_many(&[]).await.is_empty());
}

pub(super) async fn buffers_have_the_requested_size(store: &dyn ObjectStore) {
    let key = "buffers/object";
    let size: usize = 3 * 1024 * 1024;
    let mut bytes = vec![0; size];
    let mut value = 1_u32;
    for byte in &mut bytes {
        value = value.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        *byte = value.to_be_bytes()[0];
    }
    let bytes = Bytes::from(bytes);
    let chunks = (0..size).step_by(100_000).map(|start| bytes.slice(start..size.min(start + 100_000)));
    let payload = Payload::new(chunks.collect());
    store.put_if_absent(key, payload.clone()).await.expect("the key is free");
    let head = store.head(key).await.expect("the object exists");
    assert_eq!((head.size, head.crc32c), (size as u64, Some(payload.crc32c())));
    assert!(read(store, key).await == bytes, "the complete object");
    let start = size / 3;
    let length = size / 2;
    let range = ByteRange { start: start as u64, length: length as u64 };
    let (part, _) = store.get(key, range.into()).await.expect("within the object");
    assert!(part == bytes.slice(start..start + length), "a range of the object");
    for buffer_bytes in [1_000_000, length / 3, length, length + 1] {
        let buffers = store.get_buffers(key, range, buffer_bytes).await.expect("within the object");
        assert!(buffers.concat() == part, "the same range in buffers of {buffer_bytes} bytes");
        let (last, others) = buffers.split_last().expect("the range is not empty");
        assert!(last.len() <= buffer_bytes && others.iter().all(|buffer| buffer.len() == buffer_bytes));
    }
    let beyond = ByteRange { start: size as u64, length: 1 };
    let beyond = store.get_buffers(key, beyond, 9).await;
    assert!(matches!(beyond, Err(ObjectStoreError::ShortRead { .. })), "{beyond:?}");
}
