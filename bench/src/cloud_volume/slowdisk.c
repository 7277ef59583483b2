/* A FUSE file that behaves like a cloud block volume, to put a loop device on.
 *
 *   slowdisk IMAGE FILE STATE LATENCY_US IOPS MB_PER_S [BURST_MS]
 *
 * It mounts itself on the empty FILE, keeps the bytes in IMAGE, and exits when FILE is unmounted.
 * An operation has at most 256 KiB. Operations start in arrival order as the two limits allow,
 * overlap, and complete LATENCY_US later. Unused allowance is kept for BURST_MS (default 100).
 * There is no write cache and no latency tail, and nothing is made durable.
 *
 * STATE holds eight 64-bit numbers: reads, bytes read, writes, bytes written, and the four settings,
 * which may be overwritten at any time. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { OPERATION_BYTES = 256 << 10, QUEUE_DEPTH = 64, SLOTS = 4096 };

static volatile struct {
    int64_t reads, read_bytes, writes, write_bytes, latency_us, iops, mb_s, burst_ms;
} *state;

static struct operation {
    uint64_t unique, offset;
    int64_t due;
    uint32_t size;
    bool is_write;
} queue[SLOTS];

static unsigned head, tail;
static int fuse, image;
static _Alignas(8) char buffer[OPERATION_BYTES + 8192];

static int64_t now() {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000000000ll + t.tv_nsec;
}

static int64_t later(int64_t a, int64_t b) {
    return a > b ? a : b;
}

static void need(int ok, const char *what) {
    if (!ok) {
        perror(what);
        exit(1);
    }
}

static void reply(uint64_t unique, int error, void *body, size_t size) {
    struct fuse_out_header out = {sizeof out + size, -error, unique};
    need(writev(fuse, (struct iovec[]){{&out, sizeof out}, {body, size}}, 2) > 0 || errno == ENOENT,
         "reply");
}

static void start(uint64_t unique, uint64_t offset, uint32_t size, bool is_write) {
    static int64_t by_count, by_bytes; /* the times up to which each allowance is spent */
    int64_t arrived = now(), oldest = arrived - state->burst_ms * 1000000;
    by_count = later(by_count, oldest) + 1000000000 / state->iops;
    by_bytes = later(by_bytes, oldest) + size * 1000ll / state->mb_s;
    int64_t due = later(arrived, later(by_count, by_bytes)) + state->latency_us * 1000;
    need(tail - head < SLOTS, "queue");
    queue[tail++ % SLOTS] = (struct operation){unique, offset, due, size, is_write};
}

static void complete(struct operation *it) {
    if (it->is_write) {
        state->writes++, state->write_bytes += it->size;
        return reply(it->unique, 0, &(struct fuse_write_out){it->size},
                     sizeof(struct fuse_write_out));
    }
    ssize_t size = pread(image, buffer, it->size, it->offset);
    need(size >= 0, "read");
    state->reads++, state->read_bytes += size;
    reply(it->unique, 0, buffer, size);
}

static void serve(struct fuse_in_header *in) {
    struct fuse_read_in *reading = (void *)(in + 1);
    struct fuse_write_in *writing = (void *)(in + 1);
    switch (in->opcode) {
    case FUSE_INIT: {
        struct fuse_init_out out = {7,
                                    31,
                                    .flags = FUSE_ASYNC_DIO | FUSE_BIG_WRITES | FUSE_MAX_PAGES,
                                    .max_background = QUEUE_DEPTH,
                                    .congestion_threshold = QUEUE_DEPTH,
                                    .max_write = OPERATION_BYTES,
                                    .max_pages = OPERATION_BYTES / 4096};
        return reply(in->unique, 0, &out, sizeof out);
    }
    case FUSE_GETATTR: {
        struct fuse_attr_out out = {86400,
                                    .attr = {1, lseek(image, 0, SEEK_END), .mode = S_IFREG | 0600,
                                             .nlink = 1, .blksize = 4096}};
        return reply(in->unique, 0, &out, sizeof out);
    }
    case FUSE_OPEN:
        return reply(in->unique, 0, &(struct fuse_open_out){.open_flags = FOPEN_DIRECT_IO},
                     sizeof(struct fuse_open_out));
    case FUSE_STATFS:
        return reply(in->unique, 0, &(struct fuse_statfs_out){.st.bsize = 4096},
                     sizeof(struct fuse_statfs_out));
    case FUSE_READ:
        return start(in->unique, reading->offset, reading->size, 0);
    case FUSE_WRITE:
        need(pwrite(image, writing + 1, writing->size, writing->offset) == writing->size, "write");
        return start(in->unique, writing->offset, writing->size, 1);
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT:
        return;
    default:
        return reply(in->unique, ENOSYS, nullptr, 0); /* for a flush this means success */
    }
}

int main(int count, char **words) {
    if (count < 7)
        return fprintf(stderr, "see the head of slowdisk.c\n"), 2;
    need((image = open(words[1], O_RDWR)) >= 0, words[1]);
    int file = open(words[3], O_RDWR | O_CREAT | O_TRUNC, 0600);
    need(file >= 0 && !ftruncate(file, sizeof *state), words[3]);
    need((state = mmap(nullptr, sizeof *state, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)) !=
             MAP_FAILED,
         words[3]);
    state->latency_us = atol(words[4]), state->iops = atol(words[5]), state->mb_s = atol(words[6]);
    state->burst_ms = count > 7 ? atol(words[7]) : 100;

    need((fuse = open("/dev/fuse", O_RDWR | O_NONBLOCK)) >= 0, "/dev/fuse");
    sprintf(buffer, "fd=%d,rootmode=100000,user_id=0,group_id=0,allow_other,default_permissions",
            fuse);
    need(!mount("slowdisk", words[2], "fuse", MS_NOSUID | MS_NODEV, buffer), "mount");
    prctl(PR_SET_TIMERSLACK, 1);

    for (;;) {
        while (head != tail && queue[head % SLOTS].due <= now())
            complete(&queue[head++ % SLOTS]);
        if (read(fuse, buffer, sizeof buffer) > 0) {
            serve((void *)buffer);
            continue;
        }
        if (errno == ENODEV)
            return 0;
        int64_t left = later(queue[head % SLOTS].due - now(), 0);
        ppoll(&(struct pollfd){fuse, POLLIN}, 1,
              head == tail ? nullptr : &(struct timespec){left / 1000000000, left % 1000000000}, nullptr);
    }
}
