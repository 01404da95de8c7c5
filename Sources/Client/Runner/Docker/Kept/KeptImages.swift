import Base
import Client
import Workload

/// The images that Compose services have run on this node; see `KeptImage`.
struct KeptImages {
  private struct Entry: Hashable {
    /// Hashes, since a name may have any character.
    let job: String, group: String
    let mark: String
    let id: String
  }

  /// Set while the engine's disk is nearly full.
  var isDiskShort: Bool = false
  /// The newest first.
  private var entries: [Entry] {
    didSet { if entries != oldValue { file.write(entries.map { "\($0.job) \($0.group) \($0.mark) \($0.id)" }) } }
  }
  private let file: CollectorFile

  /// One more than a job keeps releases by default.
  private static let countPerService: Int = 7

  init(file: CollectorFile) {
    self.file = file
    entries = file.read().map { $0.fields(separatedBy: " ") }.filter { $0.count == 4 }
      .map { Entry(job: $0[0], group: $0[1], mark: $0[2], id: $0[3]) }
  }

  var ids: [String] { entries.map(\.id) }
  /// The value of `KeptImage.attribute`.
  var attribute: String { Set(entries.prefix(KeptImage.listedMax).map(\.mark)).sorted().joined(separator: ",") }

  mutating func add(_ id: String, named name: String, for service: ServiceInstance) {
    let entry: Entry = Entry(
      job: KeptImage.mark(of: "", in: service.job), group: KeptImage.mark(of: service.group, in: service.job),
      mark: KeptImage.mark(of: name, in: service.job), id: id)
    let all: [Entry] = [entry] + entries.filter { $0 != entry }
    let oldest: Entry? = all.filter { $0.group == entry.group }.dropFirst(Self.countPerService).first
    entries = all.filter { $0 != oldest }
  }

  /// The application has been removed.
  mutating func forget(_ job: JobKey) { entries.removeAll { $0.job == KeptImage.mark(of: "", in: job) } }

  /// If the disk is short, gives up one of the images that no container has: the oldest of a former release, or else
  /// that of a stopped service.
  mutating func giveWay(to used: Set<String>) {
    guard isDiskShort else { return }
    let idle: [Entry] = entries.filter { !used.contains($0.id) }
    let former: Entry? = idle.last { entry in entries.first { $0.group == entry.group } != entry }
    entries.removeAll { $0 == former ?? idle.last }
  }
}
