// The examples of the guides, as one program with a command for each.
package main

import (
	"cmp"
	"crypto/tls"
	"log"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// ttl is the time in seconds after which the keys of a dead process disappear.
const ttl = 10

const usage = `commands:
  reload NAME                      lock NAME VALUE       subscribe TOPIC SUBSCRIBER
  register NAME INSTANCE ADDRESS   consume QUEUE         work HOST
  discover NAME                    standby QUEUE HOST    barrier NAME COUNT HOST
  lead NAME HOST                   send QUEUE MESSAGE    configure NAME OPTION VALUE`

func connect() (*clientv3.Client, error) {
	endpoints := cmp.Or(os.Getenv("ETCDCTL_ENDPOINTS"), "127.0.0.1:2379")
	tlsConfig, err := loadTLS()
	if err != nil {
		return nil, err
	}
	return clientv3.New(clientv3.Config{
		Endpoints: strings.Split(endpoints, ","),
		TLS:       tlsConfig,
		// Pings detect a member that has died without closing its connections.
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 3 * time.Second,
	})
}

// loadTLS returns the settings for TLS, or nil for a cluster without TLS.
func loadTLS() (*tls.Config, error) {
	files := transport.TLSInfo{
		TrustedCAFile: os.Getenv("ETCDCTL_CACERT"),
		CertFile:      os.Getenv("ETCDCTL_CERT"),
		KeyFile:       os.Getenv("ETCDCTL_KEY"),
	}
	if files.TrustedCAFile == "" {
		return nil, nil
	}
	return files.ClientConfig()
}

// forever starts a task again whenever it has failed.
func forever(task func() error) {
	for {
		log.Print("starting again: ", task())
		time.Sleep(time.Second)
	}
}

func main() {
	client, err := connect()
	if err != nil {
		log.Fatal(err)
	}
	switch arg(1) {
	case "reload":
		forever(func() error { return reload(client, arg(2)) })
	case "register":
		forever(func() error { return register(client, arg(2), arg(3), arg(4)) })
	case "discover":
		forever(func() error { return discover(client, arg(2)) })
	case "lead":
		forever(func() error { return lead(client, arg(2), arg(3)) })
	case "consume":
		forever(func() error { return consume(client, arg(2)) })
	case "standby":
		forever(func() error { return standby(client, arg(2), arg(3)) })
	case "subscribe":
		forever(func() error { return subscribe(client, arg(2), arg(3)) })
	case "work":
		forever(func() error { return work(client, arg(2)) })
	case "lock":
		err = writeWithLock(client, arg(2), arg(3))
	case "send":
		err = send(client, arg(2), arg(3))
	case "barrier":
		err = barrier(client, arg(2), arg(3), arg(4))
	case "configure":
		err = configure(client, arg(2), arg(3), arg(4))
	default:
		log.Fatal(usage)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func arg(index int) string {
	if index >= len(os.Args) {
		log.Fatal(usage)
	}
	return os.Args[index]
}
