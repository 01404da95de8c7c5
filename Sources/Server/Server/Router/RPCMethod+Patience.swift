import Base
import Wire
import Workload

extension RPCMethod {
  /// The time that each hop adds to its usual RPC timeout. A client answers a restart when the tasks have exited, after
  /// a `shutdown_delay` of the job's choosing; if its connection is lost, the call fails at once. A volume's plugin may
  /// take a minute, and the command that copies a backup runs for as long as the operator has configured.
  public var extraTimeout: Interval {
    switch self {
    case .clientAllocationsRestart, .nomaddBackup: .hours(24)
    case .clientHostVolumeCreate, .clientHostVolumeRegister, .clientHostVolumeDelete, .clientHostVolumeWork,
      .clientCSICreate, .clientCSIValidate, .clientCSIAttach, .clientCSIDetach, .clientCSIDelete, .clientCSIUnmount,
      .clientImageWork, .clientHostCall:
      NodeCallHeader.patienceMax
    case .nomaddSearchLogs: .seconds(45)
    case .hostVolumeCreate, .hostVolumeRegister, .hostVolumeDelete, .nomaddConfigureBackups: .seconds(100)
    case .nomaddPushImage, .nomaddUploadImage, .nomaddReadImage, .nomaddResolveImage: .seconds(100)
    case .csiVolumeCreate, .csiVolumeRegister, .csiVolumeDelete, .csiVolumeClaim, .csiVolumeUnpublish: .seconds(130)
    case .nomaddChangeVolume: .seconds(50)
    default: .zero
    }
  }
}
