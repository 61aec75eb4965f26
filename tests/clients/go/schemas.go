package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/sr"
)

const schemaWriters = 3

var registryURLs = strings.Split("http://"+strings.ReplaceAll(os.Getenv("ADDRESSES"), ",", ",http://"), ",")
var registryTurns atomic.Int32

// schemas checks that franz-go registers, finds and reads schemas, also while a node is killed.
func schemas() (promises []Promise) {
	for _, f := range formats {
		add := func(stem, needs string, check func(Client, format)) {
			promises = append(promises, Promise{stem + f.name, needs, func(client Client) error {
				check(client, f)
				return nil
			}})
		}
		add("schema-", "schema-registry", schemaEvolution)
		add("schema-lookup-", "schema-registry", schemaLookup)
		add("schema-header-", "schema-registry", schemaHeader)
		add("schema-rest-", "rest-proxy", schemaRestProxy)
	}
	for line := range strings.SplitSeq(os.Getenv("HTTP_LOGINS"), "\n") {
		words := strings.Split(line, "\t")
		promises = append(promises, Promise{"schema-login-" + words[0], "http-logins", func(Client) error {
			schemaLogin(words[0], words[1], words[2], words[3])
			return nil
		}})
	}
	return append(promises, Promise{"schema-kill9", "schema-registry", schemaKill9})
}

// connect returns a client that prefers the next node, so writes and the reads after them use different nodes.
func connect() registry {
	first := int(registryTurns.Add(1)) % len(registryURLs)
	return newRegistry(slices.Concat(registryURLs[first:], registryURLs[:first]))
}

func serialized(topic string, f format, name, mode string) Record {
	record, err := connect().serialize(topic, f, name, mode)
	must(err, "serialize")
	return record
}

func schemaID(record Record) int {
	id, _, err := new(sr.ConfluentHeader).DecodeID(record.Value)
	must(err, "decode the id")
	return id
}

func sendAll(client Client, records ...Record) {
	producer, err := client.Producer(ProducerOptions{})
	must(err, "producer")
	defer producer.Close()
	for _, record := range records {
		_, err := send(producer, record)
		must(err, "send")
	}
}

func expectOrders(client Client, topic string, f format, names ...string) {
	records := readAll(client, topic, 1)
	equal(len(names), len(records), "records")
	for i, record := range records {
		equal(order(names[i]), connect().deserialize(f, record), "order")
	}
}

func schemaEvolution(client Client, f format) {
	topic := made(client, "schema", 1)
	sendAll(client, serialized(topic, f, "first", "register"), serialized(topic, f, "second", "register"))
	_, err := connect().serialize(topic, f, "incompatible", "register")
	equal(409, status(err), "status of an incompatible schema")
	versions, err := connect().SubjectVersions(soon(), topic+"-value")
	must(err, "list the versions")
	equal([]int{1, 2}, versions, "versions")
	expectOrders(client, topic, f, "first", "second")
}

func schemaLookup(client Client, f format) {
	topic := made(client, "lookup", 1)
	_, err := connect().serialize(topic, f, "first", "lookup")
	equal(404, status(err), "status of an unknown schema")
	ids := []int{schemaID(serialized(topic, f, "first", "register")), schemaID(serialized(topic, f, "second", "register"))}
	first, second := serialized(topic, f, "first", "lookup"), serialized(topic, f, "second", "latest")
	equal(ids, []int{schemaID(first), schemaID(second)}, "ids")
	sendAll(client, first, second)
	expectOrders(client, topic, f, "first", "second")
}

func schemaHeader(client Client, f format) {
	topic := made(client, "header", 1)
	sendAll(client, serialized(topic, f, "second", "header"))
	expectOrders(client, topic, f, "second")
}

// schemaRestProxy checks that the REST proxy decodes the client's records, and the client those of the proxy.
func schemaRestProxy(client Client, f format) {
	topic := made(client, "rest", 1)
	record, url := serialized(topic, f, "second", "register"), registryURLs[0]+"/topics/"+topic
	sendAll(client, record, serialized(topic, f, "second", "header"))
	body := printed(map[string]any{"value_schema_id": schemaID(record), "records": []any{map[string]any{"value": order("second")}}})
	media := strings.Replace(f.name, "json", "jsonschema", 1)
	responseBody(http.Post(url, "application/vnd.kafka."+media+".v2+json", bytes.NewReader(body)))
	expectOrders(client, topic, f, "second", "second", "second")
	records := responseBody(http.Get(url + "/partitions/0/records?offset=0")).([]any)
	equal(3, len(records), "records of the REST proxy")
	for _, record := range records {
		equal(order("second"), record.(map[string]any)["value"], "order of the REST proxy")
	}
}

func responseBody(response *http.Response, err error) any {
	must(err, "call the REST proxy")
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(err, "read the response")
	equal(200, response.StatusCode, "status of "+string(body))
	return parsed(body)
}

// schemaRoundTrip uses no topic, so that it also works while the bootstrap node is down.
func schemaRoundTrip(f format, connect func() registry) {
	record, err := connect().serialize(unique("trip"), f, "first", "register")
	must(err, "serialize")
	equal(order("first"), connect().deserialize(f, record), "order")
}

func schemaLogin(kind, url, right, wrong string) {
	logIn := func(secret string) registry {
		if kind == "certificate" {
			return newRegistry([]string{url}, sr.DialTLSConfig(Login{secret: secret}.tls()))
		}
		login := map[string]sr.ClientOpt{"basic": sr.BasicAuth("alice", secret), "bearer": sr.BearerToken(secret)}[kind]
		return newRegistry([]string{url}, sr.DialTLSConfig(Login{mechanism: kind}.tls()), login)
	}
	schemaRoundTrip(formats[0], func() registry { return logIn(right) })
	_, err := logIn(wrong).Subjects(soon())
	isTrue(status(err) == 401 || kind == "certificate" && status(err) == 0, "a wrong secret: %v", err)
}

// registrations holds the acknowledged ids of concurrent writers.
type registrations struct {
	lock   sync.Mutex
	ids    map[string]int
	failed failures
}

func (r *registrations) count() int {
	r.lock.Lock()
	defer r.lock.Unlock()
	return len(r.ids)
}

// registerNew registers a new schema, and retries after temporary errors.
func (r *registrations) registerNew(f format) {
	name := strings.ReplaceAll(unique("Address"), "-", "")
	eventually("a registration", func() bool {
		id, err := connect().RegisterSchema(soon(), name, f.addressNamed(name), -1, -1)
		if err == nil {
			r.lock.Lock()
			defer r.lock.Unlock()
			r.ids[name] = id
		}
		isTrue(err == nil || status(err) == 0 || status(err) >= 500, "register: %v", err)
		return err == nil
	})
}

func (r *registrations) waitForMore(what string) {
	goal := r.count() + 10
	eventually(what, func() bool {
		must(r.failed.first(), what)
		return r.count() >= goal
	})
}

func (r *registrations) killWhileRegistering(f format) {
	var enough atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer enough.Store(true)
	write := Promise{check: func(Client) error {
		for !enough.Load() {
			r.registerNew(f)
		}
		return nil
	}}
	for range schemaWriters {
		writers.Go(func() { r.failed.add(attempt(write, nil)) })
	}
	r.waitForMore("registrations before the kill")
	must(control("kill9"), "kill")
	if nodes == 1 {
		must(control("start"), "start")
	}
	r.waitForMore("registrations after the kill")
}

// schemaKill9 kills a node for each format. In a cluster of three, one of them leads the schemas' topic.
func schemaKill9(Client) error {
	done := &registrations{ids: map[string]int{}}
	for _, f := range formats {
		done.killWhileRegistering(f)
		schemaRoundTrip(f, connect)
		must(control("start"), "start")
	}
	for _, url := range registryURLs {
		client, names := newRegistry([]string{url}), map[int]string{}
		for name, id := range done.ids {
			equal("", names[id], fmt.Sprintf("another schema with the id %d of %s", id, name))
			names[id] = name
			schema, err := client.SchemaByID(soon(), id)
			must(err, "read "+name)
			isTrue(strings.Contains(schema.Schema, name), "%s: %d is not %s", url, id, name)
			latest, err := client.SchemaByVersion(soon(), name, -1)
			must(err, "read "+name)
			equal([]int{id, 1}, []int{latest.ID, latest.Version}, url+": id and version of "+name)
		}
	}
	return done.failed.first()
}
