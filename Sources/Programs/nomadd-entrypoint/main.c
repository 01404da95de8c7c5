// Runs in a container before the container's program, and gives that program the named pipes of `DirectOutput` as its
// stdout and stderr. It is linked statically, because an image may have any C library, or none.
// For an `exec` task it enters `work_dir` instead, with the rights of the task's user: see `ExecLaunch`.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#define DIRECTORY "/dev/.nomadd/"
#define WRITABLE "/dev/.nomadd-"
#define EXEC_NAME "/dev/.nomadd-enter"
#define WORK_DIRECTORY_VARIABLE "NOMADD_WORK_DIR"

/// Sends the container engine's descriptor for `stream` to the supervisor, which copies the output to the engine too.
/// If no supervisor listens, only the engine's log lacks the output.
static void send_descriptor(int stream) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  snprintf(address.sun_path, sizeof address.sun_path, DIRECTORY "%s.sock", stream == STDOUT_FILENO ? "stdout" : "stderr");
  _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof stream)] = {0};
  struct msghdr message = {
      .msg_name = &address,
      .msg_namelen = sizeof address,
      .msg_iov = &(struct iovec){"", 1},
      .msg_iovlen = 1,
      .msg_control = control,
      .msg_controllen = sizeof control};
  struct cmsghdr *head = CMSG_FIRSTHDR(&message);
  *head = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof stream), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
  memcpy(CMSG_DATA(head), &stream, sizeof stream);
  int sender = socket(AF_UNIX, SOCK_DGRAM, 0);
  if (sender < 0 || sendmsg(sender, &message, MSG_DONTWAIT | MSG_NOSIGNAL) < 0) {
    dprintf(stream, "[nomadd: this run's output is only in the task's logs: %s]\n", strerror(errno));
  }
  if (sender >= 0) close(sender);
}

/// Redirects `stream` to the pipe, and returns 0 or an errno. The pipe is opened for reading too, so that writes do not
/// fail while no supervisor reads it.
static int redirect(int stream, const char *pipe_path) {
  // Nobody reads the pipe of a container that was started by hand. The output then goes only to the engine.
  if (open(pipe_path, O_WRONLY | O_NONBLOCK | O_CLOEXEC) < 0 && errno == ENXIO) return 0;
  int pipe = open(pipe_path, O_RDWR | O_CLOEXEC);
  if (pipe < 0) return errno;
  send_descriptor(stream);
  return dup2(pipe, stream) < 0 ? errno : 0;
}

/// Returns why the file cannot be executed, with the same message as runc 1.1.5, or NULL if it can be.
static const char *executable_error(const char *path) {
  struct stat facts;
  if (stat(path, &facts) != 0) return errno == ENOENT ? "no such file or directory" : strerror(errno);
  return S_ISDIR(facts.st_mode) || (facts.st_mode & 0111) == 0 ? "permission denied" : NULL;
}

/// Searches `PATH` for the program and fills `path`, or returns why there is no program. `execvp` is not used because,
/// unlike runc, it would run a file of unknown format with a shell.
static const char *find_program(const char *name, char path[PATH_MAX]) {
  if (strchr(name, '/') != NULL) {
    snprintf(path, PATH_MAX, "%s", name);
    return executable_error(name);
  }
  for (const char *rest = getenv("PATH"); rest != NULL && *rest != 0;) {
    int length = (int)strcspn(rest, ":");
    int total = snprintf(path, PATH_MAX, "%.*s%s%s", length, rest, length > 0 ? "/" : "", name);
    if (total < PATH_MAX && executable_error(path) == NULL) return NULL;
    rest += length + (rest[length] == ':');
  }
  return "executable file not found in $PATH";
}

/// Enters an absolute path from the root, creates its missing parts, and returns 0 or an errno.
static int enter(const char *directory) {
  char *parts = strdup(directory);
  if (parts == NULL) return errno;
  for (const char *part = strtok(parts, "/"); part != NULL; part = strtok(NULL, "/")) {
    if (chdir(part) == 0) continue;
    if (errno != ENOENT || (mkdir(part, 0755) != 0 && errno != EEXIST) || chdir(part) != 0) return errno;
  }
  return 0;
}

static int run_in_work_directory(char **words) {
  const char *directory = getenv(WORK_DIRECTORY_VARIABLE);
  int error = directory == NULL ? EINVAL : enter(directory);
  if (error) {
    // The path is left out, because it may contain a secret.
    fprintf(stderr, "the task's user cannot enter work_dir: %s\n", strerror(error));
    return 126;
  }
  unsetenv(WORK_DIRECTORY_VARIABLE);
  char path[PATH_MAX];
  const char *reason = find_program(words[0], path);
  if (reason == NULL) execv(path, words);
  fprintf(stderr, "exec: \"%s\": %s\n", words[0], reason == NULL ? strerror(errno) : reason);
  return 127;
}

int main(int count, char **words) {
  if (count > 1 && strcmp(words[0], EXEC_NAME) == 0) return run_in_work_directory(words + 1);
  // The agent waits for one line in this file: the reason why the program cannot start, or an empty line.
  int status = count < 2 ? -1 : open(WRITABLE "status", O_WRONLY | O_CLOEXEC);
  if (status < 0) {
    fputs("nomadd-entrypoint works only in a container that nomadd has started\n", stderr);
    return 2;
  }
  int error = redirect(STDOUT_FILENO, WRITABLE "stdout");
  if (!error) error = redirect(STDERR_FILENO, WRITABLE "stderr");
  if (error) {
    dprintf(status, "cannot open its output: %s; set direct_output = false in plugin \"docker\"\n", strerror(error));
    return 126;
  }
  char path[PATH_MAX];
  const char *reason = find_program(words[1], path);
  // The file may be executable for other users only, or lie on a `noexec` mount.
  if (reason == NULL && faccessat(AT_FDCWD, path, X_OK, AT_EACCESS) != 0 && errno == EACCES) {
    reason = "permission denied";
  }
  if (reason != NULL) {
    dprintf(status, "exec: \"%.256s\": %s\n", words[1], reason);
    fprintf(stderr, "exec: \"%s\": %s\n", words[1], reason);
    return 127;
  }
  dprintf(status, "\n");
  execv(path, words + 1);
  // A program that is found but cannot be loaded counts as started, and exits with 1, as it does under runc.
  fprintf(stderr, "exec %s: %s\n", path, strerror(errno));
  return 1;
}
