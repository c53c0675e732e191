/* Counting keys without sending them. */
#ifndef PAXFS_TXN_TALLY_H
#define PAXFS_TXN_TALLY_H

/* As the limit of a SCAN_KEYS without mutations: TXN_SCAN_ITEMS_MAX keys, and the store may send a
 * *tally* instead. That is one item with the last key and TXN_VERSION_OUTLINE. Its value is the
 * number of keys, 4 bytes little-endian. Snapshots and nodes before 0.5 send the keys. */
#define TXN_SCAN_TALLY 0x80001001u

#endif
