#cloud-config
# User data that installs nomadd on a new host and joins a cluster. Fill in where the files of the release are, and a
# token from `nomadd join-token client`.
#
# Whatever runs on the host can read user data from the provider's metadata service. Use a token that is spent once the
# hosts have joined (--uses) or that you can revoke (--group), and never one for servers on a host that runs tasks.
#
# The package is Docker's name on Debian and Ubuntu. On RHEL and its relatives, name podman.
package_update: true
packages:
  - docker.io
runcmd:
  - |
    set -e
    export NOMADD_SOURCE='<release-url>'
    curl --fail --silent --show-error --location --retry 5 --output /root/install.sh "$NOMADD_SOURCE/install.sh"
    echo '<join-token>' | sh /root/install.sh join -
