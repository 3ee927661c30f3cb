/* Loaded into an unmodified bridge with LD_PRELOAD. It lets a test advance the monotonic clock, and make the disk hang
 * or run full. The test writes the file that MQBRIDGE_PRELOAD_CONTROL names; see preload.rs. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { DISK_HUNG = 1, DISK_FULL = 2, DISK_NEARLY_FULL = 3 };
enum { NEARLY_FULL_BYTES = 3 << 20 };
/* A waiting event loop notices a skip after at most this long. */
enum { POLL_MS = 15 };

struct control {
    /* The test writes the other entry of `skipped`, and then this index, so that no read sees half a number. */
    _Atomic uint8_t current;
    _Atomic uint8_t disk;
    _Atomic uint32_t skipped[2];
};

static struct control inactive;
static struct control *control = &inactive;

#define ORIGINAL(name) \
    static __typeof__(name) *_Atomic original; \
    if (!original) original = dlsym(RTLD_NEXT, #name)

__attribute__((constructor)) static void map_control(void) {
    const char *path = getenv("MQBRIDGE_PRELOAD_CONTROL");
    int file = path ? open(path, O_RDONLY) : -1;
    void *mapped = mmap(NULL, sizeof *control, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    close(file);
    control = mapped;
}

static time_t skipped_seconds(void) {
    return control->skipped[control->current];
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    ORIGINAL(clock_gettime);
    int result = original(clock, now);
    if (result == 0 && clock == CLOCK_MONOTONIC) now->tv_sec += skipped_seconds();
    return result;
}

int epoll_wait(int poller, struct epoll_event *events, int capacity, int timeout_ms) {
    ORIGINAL(epoll_wait);
    return original(poller, events, capacity, timeout_ms > POLL_MS ? POLL_MS : timeout_ms);
}

/* Rust's condition variables pass the kernel a deadline on the monotonic clock, which must not include the skips. */
long syscall(long number, ...) {
    ORIGINAL(syscall);
    long argument[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) argument[index] = va_arg(list, long);
    va_end(list);
    struct timespec deadline;
    if (number == SYS_futex && (int)argument[1] == FUTEX_WAIT_BITSET_PRIVATE && argument[3]) {
        deadline = *(const struct timespec *)argument[3];
        deadline.tv_sec -= skipped_seconds();
        argument[3] = (long)&deadline;
    }
    return original(number, argument[0], argument[1], argument[2], argument[3], argument[4], argument[5]);
}

/* The bytes that were written since the last sync or failure. */
static _Atomic size_t unsynced;

/* Syncs nothing: the tests kill processes, not the machine, and a slow disk would look like a hung one. */
int fdatasync(int file) {
    (void)file;
    while (control->disk == DISK_HUNG) usleep(POLL_MS * 1000);
    unsynced = 0;
    return 0;
}

int fsync(int file) {
    (void)file;
    return 0;
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
    ORIGINAL(pwrite64);
    unsynced += count;
    int is_full = control->disk == DISK_FULL || (control->disk == DISK_NEARLY_FULL && unsynced > NEARLY_FULL_BYTES);
    if (!is_full) return original(file, bytes, count, offset);
    unsynced = 0;
    errno = ENOSPC;
    return -1;
}
