import Base
import Configuration
import Glibc
import Reactor

/// For an agent that started before its machine had an address. Listeners, gossip tags and the node all derive from
/// the address, so when one appears the program simply starts again. Tasks outlive that like any other restart.
final class AddressWatch {
  private var timer: DelayedCall?

  /// Calls `found` once, on the loop.
  init(on loop: Loop, found: @escaping (IPAddress) -> Void) { look(on: loop, found) }

  private func look(on loop: Loop, _ found: @escaping (IPAddress) -> Void) {
    timer = DelayedCall(on: loop, after: .seconds(1)) { [weak self] in
      guard let self else { return }
      guard let address = HostFacts.current.defaultAddress else { return look(on: loop, found) }
      found(address)
    }
  }

  func cancel() { timer?.cancel() }

  /// Replaces this process with the same command line; returns only when that fails.
  static func startAgain() -> StartFailure {
    // By its own name, which is what `ps` shows afterwards.
    var path = [CChar](repeating: 0, count: Int(PATH_MAX) + 1)
    if unsafe readlink("/proc/self/exe", &path, Int(PATH_MAX)) > 0 { unsafe execv(path, CommandLine.unsafeArgv) }
    return StartFailure(sentence: "cannot start again with the new address: \(unsafe String(cString: strerror(errno)))")
  }
}
