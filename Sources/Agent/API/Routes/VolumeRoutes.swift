import ACL
import CSI
import HTTP
import Wire
import Workload

/// Dynamic host volumes, and the lists that name no type.
extension APIRequest {
  static let volumeRoutes = CSIRoutes.all + hostVolumeRoutes
  private static let hostVolumeRoutes: [Route] = [
    Route(.get, "/v1/volumes?type=host", .rpc(.hostVolumeList, hostVolumes), "Lists dynamic host volumes."),
    Route(.write, "/v1/volume/host/create", .rpc(.hostVolumeCreate, setVolume), "Creates one with a plugin."),
    Route(.write, "/v1/volume/host/register", .rpc(.hostVolumeRegister, setVolume), "Registers a directory."),
    Route(refusing: "/v1/volume/host/", with: .notFound),
    Route(.get, "/v1/volume/host/:id", .rpc(.hostVolumeGet, hostVolume), "Shows one.", wrongMethodFailure: .notFound),
    Route(.delete, "/v1/volume/host/:id", .rpc(.hostVolumeDelete, deleteVolume), "Deletes it. `erase` skips the week."),
    Route(
      .any, "/v1/volumes/claims", .rpc(.volumeClaimList, volumeClaims), "Lists task groups' claims on sticky volumes."),
    Route(.delete, "/v1/volumes/claim/:id", .rpc(.volumeClaimDelete, deleteClaim), "Deletes a claim."),
    Route(.get, "/v1/volumes/backups", .rpc(.nomaddVolumeBackups, backups), "Lists backups of volumes, and changes."),
    Route(.write, "/v1/volumes/backups", .rpc(.nomaddConfigureBackups, setBackups), "Sets repository and schedule."),
    Route(.write, "/v1/volumes/changes", .rpc(.nomaddChangeVolume, changeVolume), "Begins a backup, move or restore."),
    Route(.get, "/v1/plugins", .agent(.anyone, otherPlugins), "Lists nothing."),
    Route(refusing: "/v1/volumes?type", .get, with: .notFound),
    Route(.get, "/v1/volumes", .rpc(.csiVolumeList, volumesWithoutType), "Lists CSI volumes."),
  ]

  private static let volumeShape = HostVolume.shape

  private var volumeSelection: VolumeSelection {
    var selection = VolumeSelection()
    selection.node = text("node_id")
    selection.pool = text("node_pool")
    selection.job = text("job_id")
    selection.group = text("task_group")
    selection.name = text("volume_name")
    return selection
  }

  private func hostVolumes() throws(APIFailure) -> RouteAction {
    try list(.volumes, of: HostVolumeStub.shape, volumeSelection)
  }

  private func hostVolume() throws(APIFailure) -> RouteAction {
    try read(.member(.volume, Self.volumeShape, .all, missing: "volume not found"), EncodedFields(.id, id))
  }

  private func setVolume() throws(APIFailure) -> RouteAction {
    let reply = Shapes.index.with("\(ReplyField.volume.name)", Self.volumeShape).with("Warnings", .string)
    // There are no Sentinel policies to override, and the servers ignore the allocations of a posted volume.
    let volume = Self.volumeShape.with("Allocations", .any)
    let request: VolumeUpsert = try postedStrictly(shape: .fields(["PolicyOverride": .bool, "Volume": volume]))
    return try write(.whole(reply, .index), request)
  }

  private func deleteVolume() throws(APIFailure) -> RouteAction {
    var request = VolumeDeletion()
    request.volumeID = id
    request.isForced = try flag("force")
    request.erases = try flag("erase")
    return try write(.whole(Shapes.index, .index), request)
  }

  private func volumeClaims() throws(APIFailure) -> RouteAction {
    try list(.claims, of: VolumeClaim.shape, volumeSelection)
  }

  private func deleteClaim() throws(APIFailure) -> RouteAction {
    var request = VolumeDeletion()
    request.claimID = id
    return try write(.nothing(.index), request)
  }

  private func backups() throws(APIFailure) -> RouteAction { try read(.whole(VolumeBackupList.shape, .all)) }

  private func setBackups() throws(APIFailure) -> RouteAction {
    // Only the posted fields are passed on, because the others keep their stored values.
    try write(
      .nothing(.index), postedStrictly(EncodedFields.self, as: "BackupRepository", shape: BackupRepository.shape))
  }

  private func changeVolume() throws(APIFailure) -> RouteAction {
    try write(.whole(.any, .none), postedStrictly(VolumeChange.self))
  }

  private func otherPlugins() throws(APIFailure) -> RouteAction {
    query.first("type") == nil ? .json([]) : .response(HTTPResponse(status: 200))
  }

  /// Nomad sends no query metadata for a volume list without `type`.
  private func volumesWithoutType() throws(APIFailure) -> RouteAction {
    try read(.member(.volumes, .rows(CSIVolumeStub.shape), .none, missing: nil))
  }
}
