// Usage: hold_syncs PROGRAM [ARGUMENT]...
//
// Becomes PROGRAM, whose calls of fsync and fdatasync wait for the permission of the test.
// A second process, the supervisor, relays between the kernel (see seccomp_unotify(2)) and the
// socket that is the standard input. It exits when the test closes that socket.
//
// Messages consist of big-endian numbers of 64 bits:
//
//   to the test, once:        process id of the supervisor
//   to the test, per call:    id of the call, thread id, file descriptor
//   from the test, per call:  id of the call, which then continues

#define _GNU_SOURCE
#include <endian.h>
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

// Returns the descriptor on which the kernel reports the syncs of this process.
static int install_filter(void) {
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {.len = sizeof steps / sizeof *steps, .filter = steps};
    // Without this, only root may install a filter.
    if (prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) < 0) err(1, "setting no_new_privs");
    long listener =
        syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    if (listener < 0) err(1, "installing a seccomp filter, which needs Linux 5.5 or newer");
    return (int)listener;
}

static void send_to_test(const uint64_t *numbers, size_t size) {
    if (send(STDIN_FILENO, numbers, size, MSG_NOSIGNAL) != (ssize_t)size) _exit(0);
}

// ENOENT means that a signal has interrupted the call. If it is restarted, it gets a new id.
static void report_call(int listener) {
    struct seccomp_notif call = {};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) < 0) {
        if (errno != ENOENT) err(1, "receiving a sync");
        return;
    }
    uint64_t message[] = {htobe64(call.id), htobe64(call.pid), htobe64(call.data.args[0])};
    send_to_test(message, sizeof message);
}

static void continue_call(int listener) {
    uint64_t id;
    if (recv(STDIN_FILENO, &id, sizeof id, MSG_WAITALL) != (ssize_t)sizeof id) _exit(0);
    struct seccomp_notif_resp reply = {.id = be64toh(id)};
    reply.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &reply) < 0 && errno != ENOENT) {
        err(1, "continuing a sync");
    }
}

static int supervise(void *argument) {
    int listener = *(int *)argument;
    uint64_t pid = htobe64((uint64_t)getpid());
    send_to_test(&pid, sizeof pid);
    struct pollfd inputs[] = {{listener, POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}};
    while (poll(inputs, 2, -1) >= 0) {
        if (inputs[0].revents & POLLIN) report_call(listener);
        if (inputs[1].revents) continue_call(listener);
    }
    err(1, "waiting for syncs");
}

int main(int argc, char **argv) {
    static alignas(16) char stack[256 << 10];
    if (argc < 2) errx(2, "usage: hold_syncs PROGRAM [ARGUMENT]...");
    int listener = install_filter();
    // CLONE_PARENT makes the supervisor a child of the test, which can then wait for its end.
    if (clone(supervise, stack + sizeof stack, CLONE_PARENT | SIGCHLD, &listener) < 0) {
        err(1, "starting the supervisor");
    }
    if (!freopen("/dev/null", "r", stdin)) err(1, "opening /dev/null");
    execvp(argv[1], argv + 1);
    err(1, "starting %s", argv[1]);
}
