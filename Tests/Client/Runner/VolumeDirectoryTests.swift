import Base
import Client
import Foundation
import Testing
import Wire
import Workload

@testable import Runner

@Suite struct VolumeDirectoryTests {
  @Test func `only a new volume gets an empty directory`() {
    let parent = NSTemporaryDirectory() + "/volumes-\(UUID().uuidString.prefix(8))"
    defer { try? FileManager.default.removeItem(atPath: parent) }
    var volume = HostVolumeConfig()
    volume.id = "77777777-2222-4333-8444-555555555555"
    volume.path = "\(parent)/\(volume.id)"
    let formerPaths = [volume.path, "/elsewhere"]
    for path in formerPaths { #expect(VolumePlugins.make(volume, in: parent, formerPath: path) != .done(volume)) }
    #expect(!FileManager.default.fileExists(atPath: parent))
    #expect(VolumePlugins.make(volume, in: parent, formerPath: nil) == .done(volume))
    for path in formerPaths { #expect(VolumePlugins.make(volume, in: parent, formerPath: path) == .done(volume)) }
  }

  @Test func `a file system has the features of the oldest kernel that is supported`() {
    let usage = "[-m crc=0|1,uuid=xxx,\n\t novel=0|1]\n[-i size=num,nrext64=0|1]\n[-p atime=0|1] [-n ftype=0|1]]"
    #expect(
      VolumeImage.featureOptions(usage: usage).joined(separator: " ") == "-m crc=1 -m novel=0 -i nrext64=0 -n ftype=1")
  }

  @Test func `only the copy of a deletion is erased, and only after a week`() throws {
    let parent = NSTemporaryDirectory() + "/volumes-\(UUID().uuidString.prefix(8))"
    defer { try? FileManager.default.removeItem(atPath: parent) }
    let copies = FormerCopies(in: parent)
    let names = (1...3).map { "77777777-2222-4333-8444-555555555555.former-\($0)" }
    for name in names {
      try FileManager.default.createDirectory(atPath: "\(parent)/\(name)/data", withIntermediateDirectories: true)
    }
    copies.note("\(parent)/\(names[0])", .deleted)
    copies.note("\(parent)/\(names[1])", .replaced)
    let since = try #require(copies.all.first?.since)
    copies.eraseExpired(at: since + .hours(167))
    #expect(copies.all.map(\.name) == names)
    copies.eraseExpired(at: since + .hours(169))
    #expect(FileTree.names(in: parent).sorted() == [names[1], names[1] + ".note", names[2]])
  }

  private func withVolume(capacity: Int64, _ body: (HostVolumeConfig, VolumeDirectories) -> Void) {
    let parent = NSTemporaryDirectory() + "/volumes-\(UUID().uuidString.prefix(8))"
    defer { try? FileManager.default.removeItem(atPath: parent) }
    var volume = HostVolumeConfig()
    volume.id = "77777777-2222-4333-8444-555555555555"
    volume.path = "\(parent)/\(volume.id)"
    volume.bytesMax = capacity
    body(volume, VolumeDirectories(parent: parent, id: volume.id))
  }

  @Test(arguments: [1, 1 << 50, Int64.max]) func `a capacity that cannot be had is refused by name`(bytes: Int64) {
    withVolume(capacity: bytes) { volume, directories in
      let outcome = VolumePlugins.make(volume, in: directories.parent, formerPath: nil)
      #expect("\(outcome)".contains("leave out capacity_min and capacity_max"))
      #expect(FileTree.names(in: directories.parent).isEmpty)
    }
  }

  @Test func `a folder stays a folder, and reports no capacity`() {
    withVolume(capacity: 1 << 30) { volume, directories in
      VolumePlugins.makeDirectories(directories.home)
      #expect(VolumePlugins.make(volume, in: directories.parent, formerPath: volume.path) == .done(volume))
    }
  }

  @Test func `a bare mount point is never offered`() {
    withVolume(capacity: 1 << 30) { volume, directories in
      VolumePlugins.makeDirectories(directories.image.data)
      let outcome = VolumePlugins.make(volume, in: directories.parent, formerPath: directories.image.data)
      #expect("\(outcome)".contains("mount has failed"))
    }
  }
}
