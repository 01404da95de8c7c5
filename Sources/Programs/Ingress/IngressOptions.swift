/// The options of `nomad ingress init`. They go into job files unquoted, so the command checks them first.
package struct IngressOptions {
  package var settings: IngressSettings
  package var email = ""
  package var traefikImage = ""
  package var legoImage = ""
  /// How long a visitor may take to send a request; 0 for no limit.
  package var uploadSeconds: Int64 = 0
  /// The arguments that choose lego's challenge.
  package var challengeArguments: [String] = []
  /// The certificates of `-acme-ca` in PEM.
  package var authorities: String?
  /// The names of the given options that have a default. A later `init` keeps their values.
  package var givenNames: [String] = []

  package init(_ settings: IngressSettings) { self.settings = settings }

  subscript(image job: IngressJob) -> String {
    get { job == .ingress ? traefikImage : legoImage }
    set { if job == .ingress { traefikImage = newValue } else { legoImage = newValue } }
  }

  /// The directory in which lego looks for the accounts at this ACME server.
  var accountDirectory: String {
    String(settings.acmeServer.trimmingPrefix("https://").prefix { $0 != "/" }).replacing(":", with: "_")
  }
}
