import Base
import Wire

extension RPCMethod {
  /// The time that each hop adds to its usual RPC timeout. A client answers a restart when the tasks have exited, after
  /// a `shutdown_delay` of the job's choosing; if its connection is lost, the call fails at once. A volume's plugin may
  /// take a minute, and the command that copies a backup runs for as long as the operator has configured.
  public var extraTimeout: Interval {
    switch self {
    case .clientAllocationsRestart, .nomaddBackup: .hours(24)
    case .clientHostVolumeCreate, .clientHostVolumeRegister, .clientHostVolumeDelete, .clientHostVolumeWork:
      .seconds(80)
    case .hostVolumeCreate, .hostVolumeRegister, .hostVolumeDelete, .nomaddConfigureBackups: .seconds(100)
    // The last chunk of a layer is answered when the whole layer is verified and flushed.
    case .clientImageWork: .seconds(45)
    case .nomaddPushImage, .nomaddUploadImage, .nomaddReadImage: .seconds(100)
    // A CSI controller has two minutes for a call.
    case .clientCSICreate, .clientCSIValidate, .clientCSIAttach, .clientCSIDetach, .clientCSIDelete, .clientCSIUnmount:
      .seconds(110)
    case .csiVolumeCreate, .csiVolumeRegister, .csiVolumeDelete, .csiVolumeClaim, .csiVolumeUnpublish: .seconds(130)
    default: .zero
    }
  }
}
