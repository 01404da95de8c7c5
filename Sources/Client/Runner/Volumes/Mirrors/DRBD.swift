import Base
import Glibc
import Reactor
import Workload

/// One resource of the kernel's DRBD 8.4, which has one device, for the time of one order. Its methods block.
public final class DRBD {
  /// The volume's ID.
  private let id: String
  /// See `VolumeMirror.slot`.
  private let slot: Int
  /// The kernel's answer, until something is changed. An order that finds all in place then starts one program.
  private var state: [String: String]?

  private static let prefix: String = "nomadd-"
  private static let module: String = "/sys/module/drbd"
  /// A link that is silent for three seconds counts as lost, which suits only a near one.
  private static let linkOptions: [String] = [
    "--protocol=C", "--cram-hmac-alg=sha256", "--ping-int=1", "--ping-timeout=20", "--timeout=30", "--connect-int=4",
    "--max-buffers=8000",
  ]
  /// A copy catches up as fast as it can while tasks are idle, and slows down to 4 MiB/s for them.
  private static let diskOptions: [String] = [
    "--on-io-error=detach", "--fencing=dont-care", "--c-fill-target=8192", "--c-max-rate=1048576",
    "--c-min-rate=4096", "--resync-rate=102400", "--al-extents=6433",
  ]

  init(id: String, slot: Int) {
    self.id = id
    self.slot = slot
  }

  private var name: String { Self.prefix + id }
  /// DRBD's own tools count from 0.
  private var minor: String { "\(1000 + slot)" }
  var device: String { "/dev/drbd" + minor }

  /// The value of `VolumeMirror.attribute`.
  public static var ability: String { FileTree.isDirectory(module) ? "ready" : "lacking" }

  /// Throws unless this host can keep a mirror. It changes nothing.
  static func require() throws {
    guard geteuid() == 0 else { throw VolumeFailure("a mirror needs an agent that runs as root") }
    try ProgramCall.require("drbdsetup", package: "drbd-utils")
    try ProgramCall.require("mkfs.xfs", package: "xfsprogs")
    guard let version: String = FileBytes.read(module + "/version") else {
      throw VolumeFailure(
        "the kernel has no DRBD, or has not loaded it; run 'modprobe drbd' there; if that fails, use Debian's kernel"
      )
    }
    guard version.hasPrefix("8.4.") else {
      throw VolumeFailure("the kernel has DRBD \(version.trimmed()), and mirrors need the 8.4 that Linux comes with")
    }
    guard let foreign: String = try events(of: "all").compactMap({ $0["name"] }).first(where: { !$0.hasPrefix(prefix) })
    else { return }
    throw VolumeFailure("DRBD serves \(foreign) here, whose handlers a mirror would turn off; choose another host")
  }

  /// The fields of each line that describes the resource.
  private static func events(of resource: String) throws -> [[String: String]] {
    try run(["drbdsetup", "events2", "--now", "--statistics", resource]).split(separator: "\n").map { line in
      let words: [[Substring]] = line.split(separator: " ").map { $0.split(separator: ":", maxSplits: 1) }
      let pairs: [(String, String)] = words.filter { $0.count == 2 }.map { (String($0[0]), String($0[1])) }
      return Dictionary(pairs) { first, _ in first }
    }
  }

  /// Fills in what the kernel knows.
  func describe(_ copy: inout MirrorCopy) throws {
    guard FileTree.isDirectory(Self.module) else { return }
    // The resource's line comes first, so its `role` wins over that of the peer.
    let fields: [String: String] =
      try state ?? Self.events(of: name).reduce([:]) { $0.merging($1) { first, _ in first } }
    state = fields
    guard let disk: String = fields["disk"] else { return }
    copy.disk = disk == "UpToDate" ? .sound : ["Diskless", "Failed"].contains(disk) ? .failed : .behind
    copy.isPrimary = fields["role"] == "Primary"
    copy.isFrozen = fields["suspended"] != "no"
    copy.connection =
      fields["connection"] == "Connected" ? .connected : fields["connection"] == "StandAlone" ? .none : .waiting
    copy.isPeerCurrent = fields["replication"] == "Established" && fields["peer-disk"] == "UpToDate"
    let size: Int = max(1, Int(fields["size"] ?? "") ?? 0)
    copy.percent = 100 * max(0, size - (Int(fields["out-of-sync"] ?? "") ?? size)) / size
  }

  func attach(_ image: String, metadata: String, anew: Bool) throws {
    try Self.require()
    // The kernel calls this program before each copy, and gives up if it fails, as `drbdadm` does for a resource that
    // is not in its files. When the link fails, only its statuses 3 to 7 would thaw the writes.
    guard FileBytes.truncateAndWrite(Self.module + "/parameters/usermode_helper", with: Array("/bin/true".utf8)) else {
      throw VolumeFailure(cannot: "configure DRBD")
    }
    // A file that is still mounted keeps its loop device, which DRBD then refuses.
    let loops: [String] = try [image, metadata].map {
      try Self.run(["losetup", "--find", "--show", "--nooverlap", $0]).trimmed()
    }
    // This takes effect when DRBD lets go of them.
    defer { ProgramCall(["losetup", "--detach"] + loops) }
    // Without direct I/O the volume still works, but the host caches every page twice.
    ProgramCall(["losetup", "--direct-io=on", loops[0]])
    do {
      try set(["new-resource", name])
      try set(["new-minor", name, minor, "0"])
      try Self.run(["drbdmeta", "--force", minor, "v08", loops[1], "flex-external", anew ? "create-md" : "apply-al"])
      try set(["attach", minor] + loops + ["flexible"] + Self.diskOptions)
    } catch {
      try detach()
      throw error
    }
  }

  func detach() throws {
    guard FileTree.isDirectory(Self.module), try Self.events(of: name).contains(where: { !$0.isEmpty }) else { return }
    try set(["down", name])
  }

  func connect(_ link: MirrorLink, yielding: Bool) throws {
    let own: [String] = ["--shared-secret=" + link.secret, "--discard-my-data=" + (yielding ? "yes" : "no")]
    try set(["connect", name] + Self.addresses(link) + Self.linkOptions + own)
  }

  /// Without force, the two nodes would agree that the mirror is outdated, and the primary would go on.
  func disconnect(_ link: MirrorLink) throws {
    try set(["disconnect"] + Self.addresses(link) + ["--force=yes"])
  }

  private static func addresses(_ link: MirrorLink) -> [String] {
    [link.local, link.peer].map { ($0.hasPrefix("[") ? "ipv6:" : "ipv4:") + $0 }
  }

  func setGuard(_ isOn: Bool) throws {
    var copy: MirrorCopy = MirrorCopy()
    try describe(&copy)
    let policy: String = isOn ? "resource-and-stonith" : "dont-care"
    // The policy is an option of the disk, and goes with it.
    if copy.disk != .failed { try set(["disk-options", minor, "--fencing=" + policy]) }
    if !isOn { try set(["resume-io", minor]) }
  }

  func promote(declaring: Bool) throws {
    try set(["primary", minor, "--force=" + (declaring ? "yes" : "no")])
  }

  /// A container lets go of the device only some time after its processes have been killed.
  func demote() throws {
    let limit: Instant = Loop.monotonicNow() + .seconds(2)
    state = nil
    while Loop.monotonicNow() < limit {
      if ProgramCall(["drbdsetup", "secondary", minor]).isSuccess { return }
      usleep(50_000)
    }
    try set(["secondary", minor])
  }

  /// Takes up the new size of its files. It must not be connected, and the other copy must grow before it can be.
  func resize() throws { try set(["resize", minor, "--assume-peer-has-space=yes"]) }

  private func set(_ words: [String]) throws {
    state = nil
    try Self.run(["drbdsetup"] + words)
  }

  /// Returns the program's output.
  @discardableResult
  static func run(_ command: [String]) throws -> String {
    let call: ProgramCall = ProgramCall(command)
    guard call.isSuccess else {
      let reason: String = call.errors.split(whereSeparator: \.isWhitespace).joined(separator: " ")
      throw VolumeFailure("\(command.prefix(2).joined(separator: " ")) has failed (\(reason.prefix(200)))")
    }
    return String(decoding: call.output, as: UTF8.self)
  }
}
