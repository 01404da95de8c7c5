import Base
import CSI
import Client
import GRPC
import Glibc
import Reactor
import Wire
import Workload

/// Carries out a client's `CSIDirective`s, and checks in the kernel's table what the plugin says that it has done.
public final class CSICalls {
  private typealias Reply = Result<Protobuf, GRPCFailure>

  private let loop: Loop
  private var open: [Int: (pipe: PipeEndpoint, timer: DelayedCall)] = [:]
  private var callCount = 0
  private var isClosed = false

  /// The statuses of gRPC that have a meaning here.
  private static let notFound = 5, aborted = 10, unimplemented = 12

  init(on loop: Loop) { self.loop = loop }

  /// Calls `completion` once, and never synchronously.
  public func perform(_ directive: CSIDirective, completion: @escaping (CSIOutcome) -> Void) {
    guard directive.action != .probe else {
      return ask(CSIQuestion.allCases[...], directive.instance, at: directive.paths, completion)
    }
    // A look at a network file system can hang, so directories are handled on the pool.
    loop.submitWork(in: .outside) {
      guard let path = directive.mountPoint, [.stage, .publish].contains(directive.action) else { return }
      // The plugin itself creates the last part of the target.
      VolumePlugins.makeDirectories(path.pathParts.dropLast(directive.action == .stage ? 0 : 1).joined(separator: "/"))
    } completion: { [self] in
      // Staging may format or check a large disk.
      let limit = Interval.minutes(directive.mountPoint == nil ? 2 : 30)
      call(directive.action.rawValue, directive.request, at: directive.paths, within: limit) { [loop] reply in
        loop.submitWork(in: .outside, { Self.outcome(of: directive, reply) }, completion: completion)
      }
    }
  }

  func close() {
    isClosed = true
    for number in open.keys { end(number) }
  }

  private func ask(
    _ questions: ArraySlice<CSIQuestion>, _ known: CSIInstance, at paths: CSIPaths,
    _ completion: @escaping (CSIOutcome) -> Void
  ) {
    let rest = questions.drop { !$0.isNeeded(for: known) }
    guard let question = rest.first else { return completion(.probed(known)) }
    call(question.rawValue, Protobuf(), at: paths, within: .seconds(15)) { [self] reply in
      var instance = known
      switch reply {
      case .failure(let failure): completion(.failure("\(question.rawValue): \(failure.text.prefix(256))"))
      case .success(let message):
        guard question.take(message, into: &instance) else { return completion(.failure("the plugin is not ready")) }
        ask(rest.dropFirst(), instance, at: paths, completion)
      }
    }
  }

  private func call(
    _ method: String, _ request: Protobuf, at paths: CSIPaths, within limit: Interval,
    completion: @escaping (Reply) -> Void
  ) {
    guard !isClosed else { return }
    callCount += 1
    let number = callCount
    let grpc = GRPCCall("/csi.v1.\(method)", request)
    let finish = { [self] (reply: Reply) in
      end(number)
      completion(reply)
    }
    let pipe = PipeEndpoint(on: loop) { [self] in
      open[number]?.pipe.write(grpc.exchange($0))
      grpc.outcome.map(finish)
    } ended: {
      finish(.failure(GRPCFailure($0 ?? "the plugin has closed the connection")))
    }
    // No link is followed, since the directory is the task's. Going through /proc also keeps the name short enough.
    let socket = OpenedFile("\(paths.socket)/csi.sock", in: AT_FDCWD).flatMap { $0.kind == S_IFSOCK ? $0 : nil }
    let silence =
      socket == nil ? "there is no \(paths.socketInTask)/csi.sock" : "no answer in \(GoDuration.text(limit))"
    let timer = DelayedCall(on: loop, after: socket == nil ? .zero : limit) { finish(.failure(GRPCFailure(silence))) }
    open[number] = (pipe, timer)
    socket?.withDescriptorPath { pipe.connect(to: $0) }
    pipe.write(grpc.exchange())
  }

  private func end(_ number: Int) {
    let call = open.removeValue(forKey: number)
    call?.pipe.close()
    call?.timer.cancel()
  }

  private static func outcome(of directive: CSIDirective, _ reply: Reply) -> CSIOutcome {
    let action = directive.action
    let undoes = [.unpublish, .unstage, .detach, .delete].contains(action)
    let isMounted = directive.mountPoint.map { path in MountPoint.all?.contains { $0.path == path } ?? undoes } ?? false
    if case .failure(let failure) = reply {
      let isGone = failure.status == notFound || (directive.isLenient && ![nil, aborted].contains(failure.status))
      guard (undoes && isGone && !isMounted) || (action == .validate && failure.status == unimplemented) else {
        return .failure("\(action.rawValue): \(directive.redacting(failure.text).prefix(1024))")
      }
    }
    if action == .publish, !isMounted {
      return .failure("the plugin reports success, but the host sees no mount; is data_dir on a shared mount?")
    }
    if undoes, isMounted { return .failure("the plugin reports success, but the volume is still mounted") }
    if undoes, let parts = directive.mountPoint?.pathParts {
      // Only empty directories are removed, so this cannot touch data. Other volumes share the namespace's directory.
      for count in 0..<(action == .unstage ? 2 : 3) { unsafe rmdir("/" + parts.dropLast(count).joined(separator: "/")) }
    }
    return directive.outcome(of: (try? reply.get()) ?? Protobuf())
  }

  /// Creates the directories of a plugin, and refuses a task that would write beneath a volume instead of into it.
  static func prepare(_ task: TaskSpecification, in directory: String) throws(TaskFailure) {
    for mount in task.mounts where mount.source.path(below: directory)?.pathParts.dropFirst(2).first == "per-alloc" {
      guard MountPoint.all?.contains(where: { $0.path == mount.source }) == true else {
        throw TaskFailure(.setup, "the CSI volume for \(mount.destination.quoted) is no longer mounted on the host")
      }
    }
    guard let paths = task.plugin else { return }
    VolumePlugins.makeDirectories(paths.socket)
    if paths.mountsVolumes { VolumePlugins.makeDirectories(paths.mounts) }
    // The container may run as any user. On the host, the parent directory keeps others out.
    guard unsafe chmod(paths.socket, 0o777) == 0 else { throw TaskDirectory.failure("create \(paths.socket)") }
    unsafe unlink("\(paths.socket)/csi.sock")
  }

  /// Removes the sockets of an allocation's plugins. Anything else that a plugin has put beside them may be data.
  static func removeSockets(of id: AllocationID, in directory: String) {
    for name in FileTree.names(in: "\(directory)/plugins", startingWith: "\(id).") {
      unsafe unlink("\(directory)/plugins/\(name)/csi.sock")
      unsafe rmdir("\(directory)/plugins/\(name)")
    }
  }
}

extension CSIDirective {
  /// The path on the host that the call mounts or unmounts; nil for other calls.
  fileprivate var mountPoint: String? {
    targetPath.isEmpty ? nil : "\(paths.mounts)/\([.stage, .unstage].contains(action) ? stagingPath : targetPath)"
  }

  /// Plugins quote whole commands in their errors, which become task events.
  fileprivate func redacting(_ text: String) -> String {
    let flags = order.mountOptions.flags.filter { $0.contains("=") }
    return (flags + order.secrets.values).filter { $0.utf8.count > 3 }.reduce(text) {
      $0.replacing($1, with: "[REDACTED]")
    }
  }
}
