// Package deploy holds what is needed to run the server outside a terminal.
//
//	miracledb.service   systemd unit: copy the binary to /usr/bin and the unit to /etc/systemd/system, then
//	                    systemctl enable --now miracledb. Settings go to /etc/default/miracledb.
//	package.sh          builds a Debian package and an archive (make package)
//	Containerfile       a container of that package; compose.yaml starts it with a volume and a password
//	compose-cluster.yaml, kubernetes.yaml
//	                    three such containers as a cluster; certificates.sh creates their certificates
//	alerts-cluster.yaml Prometheus alert rules for a cluster
//	grafana.json        a dashboard over /metrics
//
// There is no code here. The unit's test checks it with systemd-analyze and against the program's flags, and runs its command with its
// privileges, analytical engine included. The package is built and run in a root of its own.
package deploy
