/* Encoding of a large byte string that stays where it is (codec.h has the format). */
#ifndef PAXFS_BASE_CODEC_HEAD_H
#define PAXFS_BASE_CODEC_HEAD_H

#include "base/buf.h"

/* What enc_bytes puts before @len bytes. The caller sends or stores these bytes right behind @b. */
void enc_bytes_head(struct buf *b, size_t len);

#endif
