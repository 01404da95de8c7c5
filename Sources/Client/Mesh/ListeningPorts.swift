/// Finds the ports that tasks on the host's network have opened, since a job need not name them all. Does no I/O.
public struct ListeningPorts: Sendable {
  /// The ports of sockets, by the names that these have among a process's open files.
  public typealias Sockets = [String: HostPort]

  /// By task. A port that a program of the host has too is left out, so that no task changes who reaches that program.
  public private(set) var ports: [String: Set<HostPort>] = [:]
  private var seen: Sockets = [:]
  private var searched: Sockets = [:]

  /// Where the ports begin that Linux by default gives to sockets that ask for none.
  private static let ephemeralMin = 32768

  public init() {}

  /// Takes the host's listening sockets. `openFiles` returns those of each task, and is called only after a change.
  public mutating func update(_ sockets: Sockets, tasks: Set<String>, openFiles: () -> [String: Set<String>]) {
    // The socket of a DNS lookup looks like that of a server, but is gone by the next call.
    let lasting = sockets.filter { file, port in
      port.transport == .tcp || port.number < Self.ephemeralMin || seen[file] != nil
    }
    seen = sockets
    guard lasting != searched || Set(ports.keys) != tasks else { return }
    searched = lasting
    let files = openFiles()
    let foreign = lasting.filter { file, _ in !files.values.contains { $0.contains(file) } }.values
    ports = files.mapValues { Set($0.compactMap { lasting[$0] }).subtracting(foreign) }
  }
}
