# scripts/pack.sh defines `version`, and `tree` with the finished files. Nothing may strip or compress them again.
%global __os_install_post %{nil}
%global _build_id_links none

Name: nomadd
Version: %{version}
Release: 1
Summary: Cluster agent that speaks the protocols of HashiCorp Nomad
License: MIT
AutoReqProv: no
Requires: glibc >= 2.34, systemd, tzdata, util-linux
Recommends: bsdtar, ca-certificates, containernetworking-plugins, curl, iptables-nft
Recommends: iproute, nftables, restic >= 0.14, rsync, wireguard-tools, xfsprogs
Suggests: git-core, podman, runc
Conflicts: nomad

%description
nomadd runs as a server or a client of a Nomad cluster, alongside HashiCorp's
own agents. This package also has the nomad command, which manages such a
cluster, and nomad-bench, which measures it.

%install
cp -a %{tree}/usr %{buildroot}

%post
/usr/lib/nomadd/package-hook installed

%preun
[ "$1" != 0 ] || /usr/lib/nomadd/package-hook removing

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload

%files
/usr/bin/*
/usr/lib/nomadd
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/*
/usr/lib/tmpfiles.d/*
/usr/share/bash-completion/completions/*
/usr/share/doc/nomadd
/usr/share/man/man1/*
/usr/share/zsh/site-functions/*
