import Base

extension Diagnostic {
  /// Reports that no host holds the floating address. `failure` is why the last one that was asked could not.
  public init(unheldAddress address: String, failure: String) {
    self.init(.ingressAddress, .error, "Ingress", "No host holds the floating address \(address).")
    cause = failure.isEmpty ? "No host has a proxy that answers." : failure.asSentence
    remedy = "'nomad ingress status' shows the proxies, and 'nomad ingress init -floating-ip' changes the address."
  }

  /// Reports that the hook could not tell the provider or the name server where visitors are to go.
  public init(failedHook error: String) {
    self.init(.ingressAddress, .error, "Ingress", "The failover hook fails, so visitors may be sent to a lost host.")
    cause = String(error.prefix(500)).withoutControls.asSentence
    remedy = "Check its credentials with 'nomad var get -namespace ingress failover'. It is retried by itself."
  }
}
