import Base
import Glibc

/// One login by the user's own `ssh`, which carries all connections of a command.
///
/// A forked keeper is the parent of `ssh`, and relays while the command blocks. It ends `ssh` and itself when its
/// channel to the command closes, so nothing remains even if the command is killed.
final class SSHSession: Tunnel {
  let destination: SSHDestination
  let greeting: RelayGreeting
  /// Becomes readable when the session has ended.
  let channel: SocketChannel

  var name: String { destination.text }
  var hasEnded: Bool { awaitDescriptors([(channel.socket, POLLIN)], withinMilliseconds: 0)[0] }

  /// Logs in. With `isBare`, the host keeps its user's access to itself. With `isSilent`, `ssh` asks nothing.
  /// A host that is not the `isLast` to try gets five seconds to answer, where `ssh` would wait for minutes.
  init(to destination: SSHDestination, isBare: Bool, isSilent: Bool, isLast: Bool) throws(TransportError) {
    // These override what a configuration has for interactive logins. Probes find a dead link within a minute.
    let settings =
      ["ClearAllForwardings=yes", "RemoteCommand=none", "ServerAliveInterval=15"]
      + (isSilent ? ["BatchMode=yes", "ConnectTimeout=2", "LogLevel=QUIET"] : isLast ? [] : ["ConnectTimeout=5"])
    var words = ["ssh", "-T", "-a", "-x"] + settings.flatMap { ["-o", $0] } + destination.arguments
    words.append("nomad " + RelayCommand.name + (isBare ? " -bare" : ""))
    let (own, other) = try makeSocketPair(SOCK_SEQPACKET)
    if fork() == 0 {
      SSHKeeper(channel: SocketChannel(socket: other), destination: destination).run(words)
      _exit(0)
    }
    close(other)
    let answer = SocketChannel(socket: own).receive()?.text ?? "The process that runs ssh could not be started."
    guard let greeting = RelayGreeting(line: answer) else {
      close(own)
      throw TransportError(text: answer)
    }
    self.destination = destination
    self.greeting = greeting
    channel = SocketChannel(socket: own)
  }

  deinit { close(channel.socket) }

  func connect(to address: Address, withinSeconds seconds: Int32) throws(TransportError) -> Int32 {
    let (own, other) = try makeSocketPair(SOCK_STREAM)
    channel.send("\(seconds) \(address.text)", with: other)
    close(other)
    // The far end applies the timeout, and its answer needs time to get here.
    let answer = readOneLine(from: own) {
      awaitDescriptors([(own, POLLIN)], withinMilliseconds: (seconds + 5) * 1000)[0]
    }
    if answer == "" { return own }
    close(own)
    throw TransportError(text: answer ?? "the SSH connection is lost", code: .connectionFailed)
  }
}

/// The session of a command, which may ask for a client several times.
final class SSHLogin {
  /// If set, the error of any attempt to log in.
  var refusal: String?
  private(set) var session: SSHSession?
  private var isBare: Bool = false

  func session(to url: String, isBare: Bool, isSilent: Bool) throws(ClientError) -> SSHSession {
    if let refusal { throw ClientError(text: refusal) }
    let all: [SSHDestination] = try SSHDestination.all(in: url)
    if let session, all.contains(where: { $0.text == session.name }) { return session }
    self.isBare = isBare
    var failures: [String] = []
    for destination in all {
      do throws(TransportError) {
        let isLast: Bool = failures.count == all.count - 1
        let new = try SSHSession(to: destination, isBare: isBare, isSilent: isSilent, isLast: isLast)
        session = new
        return new
      } catch {
        failures.append(error.text)
      }
    }
    let text: String = failures.joined(separator: "\n")
    refusal = text
    throw ClientError(text: text)
  }

  /// Logs in to the first host after the present one that works. The command keeps the access that it has.
  func nextSession(among url: String) -> SSHSession? {
    // The first login has reported a mistake in the address, and `ssh` itself says why a login fails.
    let all: [SSHDestination] = (try? SSHDestination.all(in: url)) ?? []
    guard let position = all.firstIndex(where: { $0.text == session?.name }) else { return nil }
    for destination in all[(position + 1)...] + all[..<position] {
      guard let new = try? SSHSession(to: destination, isBare: isBare, isSilent: false, isLast: false) else { continue }
      session = new
      return new
    }
    return nil
  }

  /// What to tell the user of a failed command if the session has ended under it.
  var advice: String? {
    guard let session, session.hasEnded else { return nil }
    return "The connection to \(session.name) is lost. What the cluster has accepted goes on; see 'nomad status'."
  }
}

/// The process between the command and `ssh`. Its first message is the greeting, or else a sentence about the failure.
private struct SSHKeeper {
  /// A shell's start-up files, or the help text of an older `nomad`, come before the greeting or in its place.
  private static let strayLinesMax = 1000

  let channel: SocketChannel
  let destination: SSHDestination

  func run(_ words: [String]) {
    for descriptor in listDirectory("/proc/self/fd").compactMap({ Int32($0.prefix { $0 != "/" }) })
    where descriptor > STDERR_FILENO && descriptor != channel.socket {
      close(descriptor)
    }
    // `ssh` inherits this, so a command can still clean up after Ctrl-C.
    for number in [SIGINT, SIGHUP, SIGPIPE] { signal(number, SIG_IGN) }
    for number in [SIGTERM, SIGCHLD] { signal(number, SIG_DFL) }
    do throws(TransportError) {
      let (link, ssh) = try start(words)
      guard let greeting = awaitGreeting(on: link) else {
        let isAbandoned = awaitDescriptors([(channel.socket, POLLIN)], withinMilliseconds: 0)[0]
        let status = WaitStatus(of: ssh, withinMilliseconds: isAbandoned ? 0 : 5000)
        // The `ssh` for a jump host may be asking for a password.
        Descendants.send(SIGTERM)
        throw TransportError(text: destination.failure(exitCode: status?.exitCode))
      }
      channel.send(greeting)
      let relay = StreamRelay(input: link, output: link, requests: channel)
      relay.run()
      // When a connection breaks, the command must already see that the session has ended.
      withExtendedLifetime(relay) { _ = close(channel.socket) }
      close(link)
      kill(ssh, SIGTERM)
      _ = waitpid(ssh, nil, 0)
    } catch {
      channel.send(error.text)
    }
  }

  /// `ssh` asks its questions on the terminal, so the command's standard input stays untouched.
  private func start(_ words: [String]) throws(TransportError) -> (link: Int32, ssh: pid_t) {
    let (link, other) = try makeSocketPair(SOCK_STREAM)
    dup2(other, STDIN_FILENO)
    dup2(other, STDOUT_FILENO)
    defer { for descriptor in [other, STDIN_FILENO, STDOUT_FILENO] { close(descriptor) } }
    let assignments: [String] = allEnvironmentVariables().map { "\($0)=\($1)" }
    let arguments = unsafe words.map { unsafe strdup($0) } + [nil]
    let variables = unsafe assignments.map { unsafe strdup($0) } + [nil]
    var ssh: pid_t = 0
    let code = unsafe posix_spawnp(&ssh, "ssh", nil, nil, arguments, variables)
    guard code == 0 else {
      throw TransportError(text: "\(destination.text) needs ssh (\(systemMessage(code))); install OpenSSH's client.")
    }
    return (link, ssh)
  }

  private func awaitGreeting(on link: Int32) -> String? {
    for _ in 0..<Self.strayLinesMax {
      let line = readOneLine(from: link) { !awaitDescriptors([(link, POLLIN), (channel.socket, POLLIN)])[1] }
      guard let line else { return nil }
      if RelayGreeting(line: line) != nil { return line }
    }
    return nil
  }
}

/// Takes nothing beyond the line. Nil if it is incomplete or too long, or if `wait`, before a byte, returns false.
private func readOneLine(from descriptor: Int32, wait: () -> Bool) -> String? {
  var line: [UInt8] = []
  while line.count < SocketChannel.textBytesMax, wait(), let byte = readSome(from: descriptor, limit: 1) {
    if byte == [UInt8(ascii: "\n")] { return String(decoding: line, as: UTF8.self) }
    line += byte
  }
  return nil
}
