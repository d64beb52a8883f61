# The packages for Debian and for distributions with RPM. `cargo xtask dist` sets the variables.
name: pintle
arch: ${PINTLE_ARCHITECTURE}
version: ${PINTLE_VERSION}
release: "1"
section: database
license: Apache-2.0
maintainer: The pintle developers
description: |-
  key-value store compatible with etcd
  Server, client (etcdctl) and offline tool (etcdutl) in one program. The
  server continues with the data and settings of etcd 3.2 to 3.7.

contents:
  - src: ${PINTLE_TREE}/
    dst: /usr
    expand: true
  # RPM removes only directories that are part of the package.
  - { dst: /usr/share/doc/pintle, type: dir }
  - { dst: /usr/share/doc/pintle/docs, type: dir }
  - { dst: /usr/share/doc/pintle/docs/start, type: dir }
  - { dst: /usr/share/doc/pintle/docs/install, type: dir }
  - { dst: /usr/share/doc/pintle/docs/operate, type: dir }
  - { dst: /usr/share/doc/pintle/docs/develop, type: dir }
  - { dst: /usr/share/doc/pintle/docs/develop/recipes, type: dir }
  - { dst: /usr/share/doc/pintle/docs/develop/recipes/go, type: dir }
  - { dst: /usr/share/doc/pintle/docs/develop/recipes/java, type: dir }
  - { dst: /usr/share/doc/pintle/docs/develop/recipes/node, type: dir }
  - { dst: /usr/share/doc/pintle/docs/develop/recipes/python, type: dir }
  - { dst: /usr/share/doc/pintle/docs/develop/recipes/rust, type: dir }
  - { dst: /usr/share/doc/pintle/docs/develop/recipes/rust/src, type: dir }
  - { dst: /usr/share/doc/pintle/docs/concepts, type: dir }
  - { dst: /usr/share/doc/pintle/docs/reference, type: dir }
  - { dst: /usr/share/pintle, type: dir }
  - { dst: /usr/share/pintle/completions, type: dir }
  - { dst: /usr/share/pintle/monitoring, type: dir }
  - src: setup.sh
    dst: /usr/share/pintle/setup
    file_info:
      mode: 0755

overrides:
  deb:
    depends: [passwd, "${PINTLE_LIBC_DEB}"]
    scripts:
      postinstall: deb/postinst
      preremove: deb/prerm
      postremove: deb/postrm
  rpm:
    depends:
      - /usr/sbin/useradd
      - /usr/sbin/update-alternatives
      - ${PINTLE_LIBC_RPM}
    scripts:
      postinstall: rpm/post
      preremove: rpm/preun
      postremove: rpm/postun

rpm:
  # By default the name of this machine, with which each machine would build another file.
  buildhost: localhost

deb:
  triggers:
    interest_noawait: [/usr/bin/etcd, /usr/bin/etcdctl, /usr/bin/etcdutl]
