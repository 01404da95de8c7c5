import Base
import Client
import Descriptors
import Glibc
import Reactor
import Wire
import Workload

/// Unpacks the `MountedFiles` that no service may write to. They need no volume, and go with their allocation.
struct ReadOnlyFiles {
  let allocations: String
  let blobs: BlobStore
  let loop: Loop

  /// It lies beside the allocation's own, where neither a task nor the API reaches it.
  static func directory(of id: AllocationID, in allocations: String) -> String { "\(allocations)/.files.\(id)" }

  func provide(for task: TaskSpecification) async throws -> [TaskMount] {
    let directory = Self.directory(of: task.id.allocation, in: allocations)
    var mounts: [TaskMount] = []
    for (destination, references) in task.readOnlyFiles.sorted(by: { $0.key < $1.key }) {
      let name = String(FNV.hash64(references.map(\.digest).joined().utf8), radix: 16)
      let bundles = try await blobs.provide(references)
      try await loop.work(in: .bulk) { [store = blobs.directory] in
        guard unsafe mkdir(directory, 0o700) == 0 || errno == EEXIST else {
          throw VolumeFailure(cannot: "create \(directory)")
        }
        try KeptVolume(directory: directory).locked { try Self.unpack(bundles, from: store, as: name, in: directory) }
      }
      mounts.append(TaskMount(source: "\(directory)/\(name)", destination: destination, isReadOnly: true, mode: ""))
    }
    return mounts
  }

  /// Nothing is flushed. Files from before the last boot may be incomplete, so they are unpacked again.
  private static func unpack(_ bundles: [PushedImage], from store: BlobDirectory, as name: String, in directory: String)
    throws
  {
    let top = try TreeFolder(trusted: directory)
    let mark = "\(name).\(HostSystem.bootID ?? "")"
    guard try top.status(mark) == nil else { return }
    HostSystem.removeTree("\(directory)/\(name)")
    var writer = try TreeWriter(at: "\(directory)/\(name)", owner: 0, isWritable: false)
    try writer.add(bundles, from: store)
    try top.makeFile(mark, TreeItem.Access(mode: 0o600))
  }
}

extension BlobStore {
  func provide(_ references: [ImageReference]) async throws -> [PushedImage] {
    var bundles: [PushedImage] = []
    for reference in references { bundles.append(try await provide(reference)) }
    return bundles
  }
}
