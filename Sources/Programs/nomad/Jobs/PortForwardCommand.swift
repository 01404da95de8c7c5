import Base
import Descriptors
import Flags
import Glibc
import HTTP
import Wire

/// `nomad port-forward`. Each connection has a process and an `exec` stream of its own, so none holds up another.
struct PortForwardCommand {
  private typealias Found = Result<AllocationView, ClientError>

  private let service: ChosenTask
  private let port: UInt16
  private let call: Invocation

  /// Further connections wait to be accepted. An agent allows an address 100 by default.
  private static let connectionsMax = 64
  /// Connections within this time share one search for the instance. A replaced instance goes on for at least as long.
  private static let instanceNanoseconds: Int64 = 1_000_000_000

  static func make() -> Subcommand {
    Subcommand(
      words: ["port-forward"], synopsis: "Bring a private port of a service to this machine",
      usage: "[options] <job> [<service>] [<local>:]<port>",
      help: """
        Listens on 127.0.0.1 until it is interrupted, and leads each connection to the TCP port
        on which a current instance of the service listens. The local port 0 takes a free one.
        Needs the permission of 'alloc exec'. Not in HashiCorp's Nomad CLI.
        """,
      options: [ChosenTask.taskOption, Option(.json, help: "Print the local address as JSON.")], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    let ports = (call.arguments.last ?? "").split(separator: ":", omittingEmptySubsequences: false).map { UInt16($0) }
    guard (2...3).contains(call.arguments.count), ports.count <= 2, case let local?? = ports.first,
      case let port?? = ports.last, port > 0
    else { return call.failWithUsage("This command takes a job, perhaps a service, and a port as 5432 or 15432:5432") }
    var names = call.arguments.dropFirst().dropLast()
    guard let service = ChosenTask.find(call.arguments[0], taking: &names, call) else { return 1 }
    if let name = names.first { return call.fail("The job has no service \(name.quoted), only \(service.group)") }
    let command = PortForwardCommand(service: service, port: port, call: call)
    do throws(ClientError) {
      try command.forward(to: service.instance(mustRun: true), isTrial: true) { true }
      let (listener, bound) = try listen(at: local, for: port)
      if call.flags.bool(.json) {
        let result: JSONValue = [
          "Address": .string("127.0.0.1:\(bound)"), "Port": .integer(Int64(port)), "Service": .string(service.group),
        ]
        call.console.print(result.text())
        call.console.textStream = .error
      }
      call.console.print("Forwarding 127.0.0.1:\(bound) to port \(port) of \(service.group). Press Ctrl-C to stop.")
      try command.serve(listener)
    } catch {
      return call.fail("Error forwarding the port: \(error.text)")
    }
  }

  /// Returns the socket and its port.
  private static func listen(at local: UInt16, for port: UInt16) throws(ClientError) -> (Int32, UInt16) {
    let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    var isOn: Int32 = 1
    for (level, option) in [(SOL_SOCKET, SO_REUSEADDR), (Int32(IPPROTO_TCP), TCP_NODELAY)] {
      unsafe setsockopt(listener, level, option, &isOn, socklen_t(MemoryLayout<Int32>.size))
    }
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = local.bigEndian
    address.sin_addr.s_addr = INADDR_LOOPBACK.bigEndian
    let isBound = unsafe withUnsafeMutableBytes(of: &address) { bytes in
      let name = unsafe bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self)
      var size = socklen_t(bytes.count)
      return unsafe bind(listener, name, size) == 0 && getsockname(listener, name, &size) == 0
    }
    guard isBound, Glibc.listen(listener, SOMAXCONN) == 0 else {
      defer { close(listener) }
      throw ClientError(
        text: "cannot listen on 127.0.0.1:\(local): \(systemMessage(errno)); write 0:\(port) for a free local port")
    }
    return (listener, UInt16(bigEndian: address.sin_port))
  }

  private func serve(_ listener: Int32) throws(ClientError) -> Never {
    let parent = getpid()
    var children: [pid_t] = []
    var recent: (instance: Found, until: Int64)?
    while true {
      if call.system.ssh.session?.hasEnded == true {
        throw ClientError(text: "the SSH session has ended; run the command again")
      }
      children.removeAll { waitpid($0, nil, WNOHANG) != 0 }
      var event = pollfd(fd: children.count < Self.connectionsMax ? listener : -1, events: Int16(POLLIN), revents: 0)
      guard unsafe poll(&event, 1, 200) > 0 else { continue }
      let connection = accept(listener, nil, nil)
      if connection < 0, errno == EINTR || errno == ECONNABORTED { continue }
      let found: Found =
        recent.flatMap { call.system.now() < $0.until ? $0.instance : nil } ?? findInstance(remembering: &recent)
      let child = connection < 0 ? -1 : fork()
      guard child >= 0 else { throw ClientError(text: "cannot accept a connection: \(systemMessage(errno))") }
      if child == 0 {
        close(listener)
        carry(connection, to: found, for: parent)
      }
      children.append(child)
      close(connection)
    }
  }

  private func findInstance(remembering recent: inout (instance: Found, until: Int64)?) -> Found {
    let found: Found = Result { () throws(ClientError) in try service.instance(mustRun: true) }
    recent = (found, call.system.now() + Self.instanceNanoseconds)
    return found
  }

  /// Any end but an orderly one resets the connection, so that half of an answer does not pass for the whole.
  private func carry(_ connection: Int32, to instance: Found, for parent: pid_t) -> Never {
    func setReset(_ isOn: Bool) {
      var value = linger(l_onoff: isOn ? 1 : 0, l_linger: 0)
      unsafe setsockopt(STDIN_FILENO, SOL_SOCKET, SO_LINGER, &value, socklen_t(MemoryLayout<linger>.size))
    }
    signal(SIGPIPE, SIG_IGN)
    dup2(connection, STDIN_FILENO)
    close(connection)
    setReset(true)
    do throws(ClientError) { setReset(try !forward(to: instance.get(), isTrial: false) { getppid() == parent }) } catch
    {
      call.console.error("A connection has failed: \(error.text)")
    }
    _exit(0)
  }

  /// Joins the socket at standard input to the port of the instance. False if this side has given up.
  @discardableResult
  private func forward(to instance: AllocationView, isTrial: Bool, while isWanted: () -> Bool) throws(ClientError)
    -> Bool
  {
    let action = BuiltInAction.forward(port: port, isTrial: isTrial)
    let (path, query) = action.target(in: instance)
    let request = service.client.request("GET", path, query + [("task", service.task), ("tty", "false")])
    var failure: String?
    var errors: [UInt8] = []
    var isComplete = false
    do throws(TransportError) {
      let runWebSocket = call.system.runWebSocket
      try runWebSocket(request, isTrial ? .none : .stream) { event in
        guard isWanted() else { return nil }
        switch event {
        case .connected, .tick: return []
        case .input(let bytes): return [#"{"stdin":{"data":"\#(Base64.encode(bytes.bytes))"}}"#]
        case .inputEnded: return [#"{"stdin":{"close":true}}"#]
        case .closed(let reason):
          failure = reason.isEmpty ? "the connection to the cluster was closed" : reason
          return nil
        case .message(let bytes):
          guard let message = try? JSONValue(parsing: bytes).as(ExecMessageView.self) else { return [] }
          errors += ((try? Base64.decode(message.stderr.data ?? "")) ?? []).prefix(1024 - errors.count)
          if !isTrial {
            guard let data = try? Base64.decode(message.stdout.data ?? ""), Descriptor.writeAll(data, to: STDIN_FILENO)
            else { return nil }
            if message.stdout.close, errors.isEmpty { shutdown(STDIN_FILENO, Int32(SHUT_WR)) }
          }
          guard message.exited else { return [] }
          isComplete = message.result.exitCode == 0
          if !isComplete { failure = errors.isEmpty ? "its relay was killed" : String(decoding: errors, as: UTF8.self) }
          return nil
        }
      }
    } catch {
      throw ClientError(text: error.text, code: error.code)
    }
    if let failure { throw ClientError(text: failure) }
    return isComplete
  }
}
