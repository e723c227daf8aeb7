// A file's creation time, from statx(2), which the Glibc module does not expose.
#pragma once
#include <stdint.h>

// Gets the inode of `path` and its creation time in nanoseconds (0 if the file system does not record it). A cloned
// file is always created later than its original, whatever timestamps the copying tool sets. `modified` is in seconds,
// and describes the same file even if the path is replaced concurrently. Returns 0 or an errno value.
int vencejo_file_birth(const char *path, uint64_t *inode, uint64_t *birth, int64_t *modified);
