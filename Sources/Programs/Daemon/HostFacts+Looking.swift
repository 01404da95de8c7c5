import Base
import Configuration
import Durable
import Glibc
import Mesh
import Reactor
import Runner

extension HostFacts {
  package static var current: HostFacts {
    let floating = FloatingAddress.current?.address
    return HostFacts(
      hostName: HostSystem.name,
      // A template such as `GetPrivateIP` must choose neither an address of the private network nor the floating one.
      interfaces: HostSystem.interfaces().filter { !PrivateDevice.all.contains($0.name) && $0.address != floating }.map
      {
        InterfaceAddress(
          name: $0.name, address: $0.address, prefixLength: $0.prefixLength, hasDefaultRoute: $0.hasDefaultRoute)
      })
  }

  /// Whether an interface has this address.
  package func has(_ address: IPAddress) -> Bool { interfaces.contains { $0.address == address } }

  /// The user's default data directory. The user database is only a fallback, because a lookup may need the network.
  package static var defaultDataDirectory: String? {
    let environment = ProcessEnvironment.all
    return dataDirectory(
      isRoot: geteuid() == 0, stateHome: environment["XDG_STATE_HOME"], home: environment["HOME"])
      ?? dataDirectory(isRoot: false, stateHome: nil, home: passwdHomeDirectory)
  }

  private static var passwdHomeDirectory: String? {
    guard let entry = unsafe getpwuid(geteuid()), let home = unsafe entry.pointee.pw_dir else { return nil }
    return unsafe String(cString: home)
  }

  /// The host facts for a starting agent. Without a default route the saved addresses are used. Their location is in
  /// the configuration, which cannot be resolved without an address, so it is first resolved with a placeholder.
  package static func forAgent(_ arguments: [String]) -> HostFacts {
    var facts = current
    facts.dataDirectory = defaultDataDirectory
    facts.findJoinNetwork = { JoinNetwork($0).preference(on: $1) }
    for (name, value) in ProcessEnvironment.all { facts.environment[name] = value }
    guard !facts.interfaces.contains(where: \.hasDefaultRoute) else { return facts }
    var trial = facts
    // The placeholder is 10.0.0.1.
    trial.interfaces.append(InterfaceAddress(name: "", address: .v4(0x0A00_0001)))
    guard case .run(let configuration, _) = resolveCommandLine(arguments, host: trial, version: "") else {
      return facts
    }
    return facts.withSavedAddresses(from: configuration.clientDirectory)
  }

  /// Adds the addresses saved by the last run if there is no default route, so that a client can still start its tasks.
  func withSavedAddresses(from directory: String?) -> HostFacts {
    guard let directory, !interfaces.contains(where: \.hasDefaultRoute) else { return self }
    var facts = self
    for line in HostStatistics.read(directory + "/addresses").split(separator: "\n") {
      let words = line.split(separator: " ").map(String.init)
      guard words.count == 3, let address = IPAddress(words[1]), let length = Int(words[2]),
        unsafe if_nametoindex(words[0]) != 0,
        !interfaces.contains(where: { $0.name == words[0] && HostDescription.isNotLinkLocal($0.address) })
      else { continue }
      facts.interfaces.append(
        InterfaceAddress(name: words[0], address: address, prefixLength: length, hasDefaultRoute: true))
    }
    return facts
  }

  /// Saves the current addresses for later runs, and returns the host facts with `withSavedAddresses` applied.
  static func forClient(in directory: String?, _ effects: inout Effects) -> HostFacts {
    let present = current
    let text = present.interfaces.filter(\.hasDefaultRoute).map { "\($0.name) \($0.address) \($0.prefixLength)\n" }
      .joined()
    if let directory, !text.isEmpty {
      do throws(DurableError) { try SmallFile(directory + "/addresses").replace(Array(text.utf8)) } catch {
        effects.log.log(.warn, "client", "cannot save the addresses", ["error": "\(error)"])
      }
    }
    let facts = present.withSavedAddresses(from: directory)
    if facts.interfaces != present.interfaces {
      effects.log.log(.warn, "client", "the network is down; going on with the addresses of the last start")
    }
    return facts
  }
}
