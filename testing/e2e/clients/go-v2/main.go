// Calls a cluster with etcd's own client of the v2 API, and prints the results without indexes and
// times. The output must be the same for two clusters.
//
// The arguments are `tour` or `member-down`, and the endpoints of three members, separated by
// commas. `member-down` requires that the first member does not run.
//
// `tour` also does what confd does: it renders a template from a tree of keys, and again after each
// change.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sort"
	"strings"
	"text/template"
	"time"

	"go.etcd.io/etcd/client/v2"
)

const timeout = 20 * time.Second

const proxyConfig = `listen {{index . "/app/port"}}
{{- range $key, $value := .}}{{if contains $key "/servers/"}}
  server {{$value}}
{{- end}}{{end}}
`

func main() {
	endpoints := strings.Split(os.Args[2], ",")
	for at, endpoint := range endpoints {
		endpoints[at] = "http://" + endpoint
	}
	config := client.Config{Endpoints: endpoints, HeaderTimeoutPerRequest: timeout}
	connection, err := client.New(config)
	check(err)
	ctx, cancel := context.WithTimeout(context.Background(), 2*timeout)
	defer cancel()
	keys := client.NewKeysAPI(connection)
	if os.Args[1] == "tour" {
		writes(ctx, keys)
		queue(ctx, keys)
		templates(ctx, keys)
		members(ctx, connection)
	} else {
		memberDown(ctx, connection, keys)
	}
}

func writes(ctx context.Context, keys client.KeysAPI) {
	show("create")(keys.Create(ctx, "/w/a", "1 & <one>"))
	show("create again")(keys.Create(ctx, "/w/a", "2"))
	reply, err := keys.Update(ctx, "/w/a", "ü")
	show("update")(reply, err)
	show("no such key")(keys.Update(ctx, "/w/b", "2"))
	index := reply.Node.ModifiedIndex
	show("set if")(keys.Set(ctx, "/w/a", "3", &client.SetOptions{PrevIndex: index}))
	show("index differs")(keys.Set(ctx, "/w/a", "4", &client.SetOptions{PrevIndex: index}))
	show("value differs")(keys.Set(ctx, "/w/a", "4", &client.SetOptions{PrevValue: "x"}))
	short := client.SetOptions{TTL: time.Hour, NoValueOnSuccess: true}
	show("no value in the reply")(keys.Set(ctx, "/w/ttl", "x", &short))
	show("get")(keys.Get(ctx, "/w", &client.GetOptions{Recursive: true, Sort: true, Quorum: true}))
	show("directory")(keys.Set(ctx, "/w/dir", "", &client.SetOptions{Dir: true}))
	show("delete if")(keys.Delete(ctx, "/w/a", &client.DeleteOptions{PrevValue: "3"}))
	show("delete a directory")(keys.Delete(ctx, "/w", &client.DeleteOptions{Dir: true}))
	show("delete all")(keys.Delete(ctx, "/w", &client.DeleteOptions{Recursive: true}))
}

func queue(ctx context.Context, keys client.KeysAPI) {
	for _, job := range []string{"a", "b", "c"} {
		_, err := keys.CreateInOrder(ctx, "/jobs", job, nil)
		check(err)
	}
	reply, err := keys.Get(ctx, "/jobs", &client.GetOptions{Sort: true})
	check(err)
	for _, node := range reply.Node.Nodes {
		_, err := keys.Delete(ctx, node.Key, &client.DeleteOptions{PrevIndex: node.ModifiedIndex})
		check(err)
		fmt.Println("job:", node.Value)
	}
}

// templates renders a template, and again after each change of a key in the tree.
func templates(ctx context.Context, keys client.KeysAPI) {
	set := func(key, value string) {
		_, err := keys.Set(ctx, key, value, nil)
		check(err)
	}
	set("/app/port", "80")
	set("/app/servers/a", "10.0.0.1")
	index := render(ctx, keys)
	options := client.WatcherOptions{AfterIndex: index, Recursive: true}
	watcher := keys.Watcher("/app", &options)
	changes := []func(){
		func() { set("/app/servers/b", "10.0.0.2") },
		func() { set("/app/port", "8080") },
		func() {
			_, err := keys.Delete(ctx, "/app/servers/a", nil)
			check(err)
		},
	}
	for _, change := range changes {
		go change()
		show("change")(watcher.Next(ctx))
		render(ctx, keys)
	}
}

// render prints the template with the current values, and returns their index.
func render(ctx context.Context, keys client.KeysAPI) uint64 {
	reply, err := keys.Get(ctx, "/app", &client.GetOptions{Recursive: true, Quorum: true})
	check(err)
	values := make(map[string]string)
	collect(reply.Node, values)
	functions := template.FuncMap{"contains": strings.Contains}
	parsed := template.Must(template.New("proxy").Funcs(functions).Parse(proxyConfig))
	check(parsed.Execute(os.Stdout, values))
	return reply.Index
}

func collect(node *client.Node, values map[string]string) {
	if !node.Dir {
		values[node.Key] = node.Value
	}
	for _, child := range node.Nodes {
		collect(child, values)
	}
}

func members(ctx context.Context, connection client.Client) {
	api := client.NewMembersAPI(connection)
	list, err := api.List(ctx)
	check(err)
	names := []string{}
	for _, member := range list {
		names = append(names, member.Name)
	}
	sort.Strings(names)
	fmt.Println("members:", names)
	leader, err := api.Leader(ctx)
	check(err)
	fmt.Println("leader:", leader.Name != "")
	check(connection.Sync(ctx))
	fmt.Println("endpoints:", len(connection.Endpoints()))
	version, err := connection.GetVersion(ctx)
	check(err)
	fmt.Println("version:", version.Cluster != "")
}

func memberDown(ctx context.Context, connection client.Client, keys client.KeysAPI) {
	show("set")(keys.Set(ctx, "/down", "still writable", nil))
	show("get")(keys.Get(ctx, "/down", &client.GetOptions{Quorum: true}))
	check(connection.Sync(ctx))
	fmt.Println("endpoints:", len(connection.Endpoints()))
}

// show returns a function that prints a reply or the error of the cluster.
func show(label string) func(*client.Response, error) {
	return func(reply *client.Response, err error) {
		if refused, ok := errors.AsType[client.Error](err); ok {
			fmt.Printf("%s: error %d %s\n", label, refused.Code, refused.Message)
			return
		}
		check(err)
		fmt.Printf("%s: %s %s", label, reply.Action, describe(reply.Node))
		if reply.PrevNode != nil {
			fmt.Printf(", before %s", describe(reply.PrevNode))
		}
		fmt.Println()
	}
}

func describe(node *client.Node) string {
	if node == nil {
		return "nothing"
	}
	text := fmt.Sprintf("%s=%q", node.Key, node.Value)
	if node.Dir {
		text = node.Key + "/"
	}
	if node.Expiration != nil {
		text += " (with a TTL)"
	}
	for _, child := range node.Nodes {
		text += " " + describe(child)
	}
	return text
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
