// Package peers connects the nodes of a cluster.
package peers

import _ "google.golang.org/grpc"
