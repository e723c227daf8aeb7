// When a file was made, which statx(2) tells and the Glibc module does not show.
#pragma once
#include <stdint.h>

// The inode of `path` and the time at which it was made there, in nanoseconds; 0 where the file system does not keep it.
// A copy is made later than its original, whatever times the program that copied has set. `modified` is in seconds,
// and of the same file even if another one takes its name meanwhile. 0 or an errno value.
int vencejo_file_birth(const char *path, uint64_t *inode, uint64_t *birth, int64_t *modified);
