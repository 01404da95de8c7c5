import Base
import Cloud
import Configuration
import Durable
import Glibc
import Reactor
import Region

/// Turns join entries into addresses: names by the system's resolver (every address), programs by their output, files
/// by their content, clouds by their APIs.
final class JoinResolution {
  private let loop: Loop
  private let entries: [JoinEntry]
  private let clouds: CloudLookups
  private var addresses: [[SocketAddress]]
  /// The addresses of each name that was looked up.
  private var names: [[SocketAddress]] = []
  private var failures: [String]
  private var pending: Int
  private var report: ((AddressLookup) -> Void)?
  private var reportsProgress = false

  /// `failures` are those of entries that could not even be read.
  init(loop: Loop, entries: [JoinEntry], failures: [String] = [], clouds: CloudLookups = CloudLookups()) {
    self.clouds = clouds
    self.loop = loop
    self.entries = entries
    self.failures = failures
    addresses = Array(repeating: [], count: entries.count)
    pending = entries.count
  }

  /// Reports the whole answer once, possibly before this returns, with the addresses in the order of the entries.
  /// With `reportsProgress`, partial answers come first while a file, a program or SRV records have names pending.
  func run(reportsProgress: Bool = false, _ report: @escaping (AddressLookup) -> Void) {
    self.reportsProgress = reportsProgress
    self.report = report
    for (position, entry) in entries.enumerated() { resolve(entry, position) }
    if entries.isEmpty { finishIfComplete() }
  }

  private func resolve(_ entry: JoinEntry, _ position: Int) {
    switch entry {
    case .endpoint(.address(let address)): finishEntry(position, [address])
    case .endpoint(.name(let name, let port)):
      loop.resolve(name) { [self] result in
        switch result {
        case .success(let hosts): finishEntry(position, recordName(hosts, port))
        case .failure(let error): finishEntry(position, [], failure: "\(name): \(error)")
        }
      }
    case .service(let query):
      loop.submitWork(in: .names) {
        ServiceLookup.addresses(of: query)
      } completion: { [self] result in
        switch result {
        case .success(let targets): resolveTargets(targets, position)
        case .failure(let error): finishEntry(position, [], failure: "SRV \(query): \(error.text)")
        }
      }
    case .cloud(let query, let port):
      clouds.lookUp(query, on: loop) { [self] answer in
        let found = answer.addresses.map { SocketAddress($0, port: port) }
        finishEntry(position, found, failure: answer.failure.map { "\(query): \($0)" })
      }
    case .program(let arguments, let port):
      loop.submitWork(in: .outside) {
        ProgramCall(arguments, within: .seconds(10))
      } completion: { [self] call in
        if call.isSuccess {
          resolveListedHosts(String(decoding: call.output, as: UTF8.self), port, position, source: "exec")
        } else {
          let reason = call.errors.split(whereSeparator: \.isNewline).last ?? "the program failed"
          finishEntry(position, [], failure: "\(entry.text): \(entry.redacting(String(reason)))")
        }
      }
    case .file(let path, let port):
      loop.submitWork(in: .disk) {
        Self.content(of: path)
      } completion: { [self] text in
        guard let text else { return finishEntry(position, [], failure: "file=\(path): it cannot be read") }
        resolveListedHosts(text, port, position, source: "file=\(path)")
      }
    }
  }

  private func recordName(_ hosts: [IPAddress], _ port: UInt16) -> [SocketAddress] {
    let found = hosts.map { SocketAddress($0, port: port) }
    names.append(found)
    return found
  }

  /// The file's text without `#` comments; nil if the file is missing or unreadable.
  private static func content(of path: String) -> String? {
    do throws(DurableError) {
      guard let bytes = try SmallFile(path).read() else { return nil }
      let lines = bytes.split(separator: UInt8(ascii: "\n")).map { $0.prefix { $0 != UInt8(ascii: "#") } }
      return lines.map { String(decoding: $0, as: UTF8.self) }.joined(separator: "\n")
    } catch {
      return nil
    }
  }

  private func resolveTargets(_ targets: [ServiceLookup.Target], _ position: Int) {
    guard !targets.isEmpty else {
      return finishEntry(position, [], failure: "\(entries[position].text): the SRV answer is empty")
    }
    var found: [SocketAddress] = []
    var waiting = targets.count
    for target in targets {
      loop.resolve(target.host) { [self] result in
        if case .success(let hosts) = result { found += recordName(hosts, target.port) }
        waiting -= 1
        guard waiting == 0 else { return reportProgress(found) }
        finishEntry(
          position, found, failure: found.isEmpty ? "\(entries[position].text): no target has an address" : nil)
      }
    }
  }

  /// Resolves the addresses and DNS names in a program's output or a file.
  private func resolveListedHosts(_ text: String, _ port: UInt16, _ position: Int, source: String) {
    var found: [SocketAddress] = []
    var names: [(host: String, port: UInt16)] = []
    for word in text.split(whereSeparator: \.isWhitespace).prefix(Self.listedHostsMax) {
      do throws(EndpointError) {
        switch try HostAndPort(String(word), defaultPort: port) {
        case .address(let address): found.append(address)
        case .name(let host, let port): names.append((host, port))
        }
      } catch {
        failures.append("\(source): \(entries[position].redacting("\(error)"))")
      }
    }
    var waiting = names.count
    let noAddresses = "\(source): no addresses found"
    guard waiting > 0 else { return finishEntry(position, found, failure: found.isEmpty ? noAddresses : nil) }
    reportProgress(found)
    for name in names {
      loop.resolve(name.host) { [self] result in
        switch result {
        case .success(let hosts): found += recordName(hosts, name.port)
        case .failure(let error): failures.append("\(source): \(entries[position].redacting(name.host)): \(error)")
        }
        waiting -= 1
        guard waiting == 0 else { return reportProgress(found) }
        finishEntry(position, found, failure: found.isEmpty ? noAddresses : nil)
      }
    }
  }

  private func reportProgress(_ found: [SocketAddress]) {
    if reportsProgress, !found.isEmpty { report?(AddressLookup(found, names: names, isPartial: true)) }
  }

  /// The maximum number of addresses and names taken from one program or file.
  static let listedHostsMax = 1024

  private func finishEntry(_ position: Int, _ found: [SocketAddress], failure: String? = nil) {
    addresses[position] = found
    if let failure { failures.append(failure) }
    pending -= 1
    finishIfComplete()
  }

  private func finishIfComplete() {
    guard pending == 0, let done = report else { return }
    report = nil
    done(AddressLookup(addresses.flatMap { $0 }, names: names, failures: failures))
  }
}
