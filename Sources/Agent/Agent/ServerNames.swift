import Base
import Region

/// The lookups of a client's servers, by the text of their entries.
struct ServerNames {
  private var answers: [String: AddressLookup] = [:]
  private var pending: Set<String> = []

  /// Returns the names that are not being looked up already. Repeated lookups of a name that gets no answer would take
  /// all threads from the others.
  mutating func begin(_ names: [String]) -> [String] { names.filter { pending.insert($0).inserted } }

  /// Returns all that is known of the name. A failure is logged once, until the name fails differently.
  mutating func record(_ lookup: AddressLookup, for name: String, _ log: inout LogSink) -> [SocketAddress] {
    var known = answers[name] ?? AddressLookup()
    for failure in lookup.failures where !known.failures.contains(failure) {
      log.log(.warn, "client", "cannot resolve a server name", ["name": name, "error": failure])
    }
    known.update(with: lookup)
    answers[name] = known
    if !lookup.isPartial { pending.remove(name) }
    return known.addresses
  }
}
