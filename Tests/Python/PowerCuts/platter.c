// Preloaded into a node. Keeps what a disk would hold after a power cut in the folder $PLATTER: for each file and
// directory, its contents when its last finished sync began. disks.py rebuilds the data directory from that.
//
// A copy is named after the inode number and birth time of its original. That of a directory has a line for each entry:
// `d` or `f`, the name of the entry's copy, and its own name.
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

// Slow enough that a cut nearly always falls between a write and the end of its sync.
enum { SYNC_MICROSECONDS = 20000 };

struct identity {
    char name[64];
    unsigned long long inode;
    int is_directory;
};

static int identify(int at, const char *path, struct identity *found) {
    struct statx file;
    if (statx(at, path, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS | STATX_BTIME, &file) != 0) return 0;
    found->inode = file.stx_ino;
    found->is_directory = S_ISDIR(file.stx_mode);
    snprintf(found->name, sizeof found->name, "%llu-%lld.%09u", found->inode, file.stx_btime.tv_sec,
             file.stx_btime.tv_nsec);
    return 1;
}

// Writes the present contents to the platter. They count only after the pause.
static int record(int file, useconds_t pause) {
    static pthread_mutex_t locks[251];
    struct identity identity, child;
    char source[32], copy[PATH_MAX], draft[PATH_MAX + 8];
    if (!identify(file, "", &identity)) return -1;
    snprintf(source, sizeof source, "/proc/self/fd/%d", file);
    snprintf(copy, sizeof copy, "%s/%s", getenv("PLATTER"), identity.name);
    snprintf(draft, sizeof draft, "%s.draft", copy);

    // Otherwise, an older copy could replace a newer one.
    pthread_mutex_t *lock = &locks[identity.inode % 251];
    pthread_mutex_lock(lock);
    int from = open(source, O_RDONLY | O_CLOEXEC), to = open(draft, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (from < 0 || to < 0) abort();
    if (identity.is_directory) {
        DIR *directory = fdopendir(from);
        for (struct dirent *entry; (entry = readdir(directory));) {
            if (entry->d_name[0] == '.' || !identify(from, entry->d_name, &child)) continue;
            dprintf(to, "%c %s %s\n", child.is_directory ? 'd' : 'f', child.name, entry->d_name);
        }
        closedir(directory);
    } else {
        for (ssize_t sent; (sent = sendfile(to, from, NULL, 1 << 30));) {
            if (sent < 0) abort();
        }
        close(from);
    }
    close(to);
    usleep(pause);
    if (rename(draft, copy) != 0) abort();
    pthread_mutex_unlock(lock);
    return 0;
}

int fdatasync(int file) { return record(file, SYNC_MICROSECONDS + random() % SYNC_MICROSECONDS); }

int fsync(int file) { return record(file, SYNC_MICROSECONDS / 10); }

// Each start follows a reboot.
FILE *fopen(const char *path, const char *mode) {
    FILE *(*original)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen");
    return original(strcmp(path, "/proc/sys/kernel/random/boot_id") ? path : "/proc/sys/kernel/random/uuid", mode);
}
