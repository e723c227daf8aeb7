#define _GNU_SOURCE
#include "posix_shims.h"
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

int vencejo_file_birth(const char *path, uint64_t *inode, uint64_t *birth, int64_t *modified) {
    struct statx file;
    if (statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_INO | STATX_BTIME | STATX_MTIME, &file) != 0) return errno;
    *inode = file.stx_ino;
    *birth = file.stx_mask & STATX_BTIME ? (uint64_t)file.stx_btime.tv_sec * 1000000000u + file.stx_btime.tv_nsec : 0;
    *modified = file.stx_mtime.tv_sec;
    return 0;
}
