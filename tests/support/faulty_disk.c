/* Replaces the calls that write and sync log segments through LD_PRELOAD; see faulty_disk.rs.
 *
 * The directory $TEST_FAULTY_DISK holds one file for each fault that is switched on, and the file
 * "events", which gets a line "EVENT OFFSET LENGTH PATH" for each write and sync of a segment. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(name) *)dlsym(RTLD_NEXT, #name))

static const char *control_file(char *path, const char *name) {
    snprintf(path, PATH_MAX, "%s/%s", getenv("TEST_FAULTY_DISK"), name);
    return path;
}

static int is_on(const char *fault) {
    char path[PATH_MAX];
    return access(control_file(path, fault), F_OK) == 0;
}

/* Stores the path of the open file in `path`, and returns whether the file is a segment. */
static int is_segment(int fd, char *path) {
    char link[64];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, PATH_MAX - 1);
    if (length < 4) return 0;
    path[length] = 0;
    return strcmp(path + length - 4, ".log") == 0 || strstr(path, ".after-");
}

static void record(const char *event, long long offset, long long length, const char *segment) {
    char path[PATH_MAX];
    int fd = open(control_file(path, "events"), O_WRONLY | O_APPEND | O_CREAT, 0600);
    /* A container cannot write there, and dprintf leaks its buffer for a bad descriptor. */
    if (fd < 0) return;
    dprintf(fd, "%s %lld %lld %s\n", event, offset, length, segment);
    close(fd);
}

ssize_t write(int fd, const void *bytes, size_t count) {
    char path[PATH_MAX];
    if (!is_segment(fd, path)) return REAL(write)(fd, bytes, count);
    if (is_on("QuotaExceeded")) {
        /* A real quota also lets a part of the record through. */
        if (count > 64) return REAL(write)(fd, bytes, count - 32);
        errno = EDQUOT;
        return -1;
    }
    ssize_t written = REAL(write)(fd, bytes, count);
    if (written > 0) record("write", lseek(fd, 0, SEEK_CUR) - written, written, path);
    return written;
}

ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t offset) {
    char path[PATH_MAX];
    ssize_t written = REAL(pwrite64)(fd, bytes, count, offset);
    if (written > 0 && is_segment(fd, path)) record("write", offset, written, path);
    return written;
}

static int sync_segment(int fd, int (*real)(int)) {
    char path[PATH_MAX];
    if (!is_segment(fd, path)) return real(fd);
    while (is_on("SyncHangs")) usleep(10000);
    if (is_on("SyncIsSlow")) usleep(120000);
    int is_new = lseek(fd, 0, SEEK_END) < 32;
    int fails = is_on("SyncFails") || (is_new && is_on("SyncOfNewSegmentFails"));
    record(fails ? "failed-sync" : "sync", 0, 0, path);
    if (!fails) return real(fd);
    errno = EIO;
    return -1;
}

int fsync(int fd) { return sync_segment(fd, REAL(fsync)); }

int fdatasync(int fd) { return sync_segment(fd, REAL(fdatasync)); }
