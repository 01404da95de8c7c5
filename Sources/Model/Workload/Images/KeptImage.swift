import Base
import Wire

/// The image of a Compose service, which its node keeps until the application is removed or the disk runs short. A
/// registry may withdraw it, and the application must still start and roll back.
public enum KeptImage {
  /// The node attribute that has the `mark` of each such image, separated by commas.
  public static let attribute: String = "unique.nomadd.kept_images"
  /// The latest so many are listed.
  public static let listedMax: Int = 256

  /// Stands for one image of one job, and tells those who may only read nodes nothing about either. `image` is the name
  /// in the task's `config`.
  public static func mark(of image: String, in job: JobKey) -> String {
    String(FNV.hash64("\(job.namespace)/\(job.id)/\(image)".utf8) >> 24, radix: 32)
  }
}
