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
}
