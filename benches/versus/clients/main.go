// Loads that need a real client: franz-go for Kafka and klamm, and their own Go clients for Redis and RabbitMQ.
//
//	clients LOAD SYSTEM ADDRESS CLIENTS SECONDS
//	clients relay DELAY FROM:TO…
//
// A load prints "measuring" when the preparation has ended, and then its figures as a line of JSON.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

type figures map[string]float64

type load struct {
	system, address string
	clients         int
	duration        time.Duration
	name            string // of its topic, stream or queue
}

var (
	ctx   = context.Background()
	value = make([]byte, 100)
	loads = map[string]func(load) figures{
		"synced": synced, "commits": commits, "queue": queue, "settle": settle,
		"transaction": transaction, "offset-commit": offsetCommit, "at-follower": atFollower,
		"slow-jobs": slowJobs, "distinct-keys": distinctKeys, "ten-keys": tenKeys, "due": due,
	}
)

func main() {
	if os.Args[1] == "relay" {
		relay(get(time.ParseDuration(os.Args[2])), os.Args[3:])
	}
	time.AfterFunc(5*time.Minute, func() { log.Fatal("the load did not end within five minutes") })
	clients, duration := get(strconv.Atoi(os.Args[4])), get(time.ParseDuration(os.Args[5]+"s"))
	name := fmt.Sprint("bench-", time.Now().UnixNano())
	check(json.NewEncoder(os.Stdout).Encode(loads[os.Args[1]](load{os.Args[2], os.Args[3], clients, duration, name})))
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func get[T any](value T, err error) T {
	check(err)
	return value
}

func beginMeasuring() time.Time {
	fmt.Println("measuring")
	return time.Now()
}

func (l load) kafka(options ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{kgo.SeedBrokers(l.address), kgo.DefaultProduceTopic(l.name), kgo.MetadataMinAge(100 * time.Millisecond)}
	return get(kgo.NewClient(append(common, options...)...))
}

// createTopic returns when all partitions answer.
func (l load) createTopic(partitions int32, replicas int16, configs map[string]*string) {
	admin := kadm.NewClient(l.kafka())
	defer admin.Close()
	if partitions >= 64 {
		// See SMALL_INDEXES in rows.py.
		small := map[string]*string{"segment.index.bytes": new("65536")}
		maps.Copy(small, configs)
		configs = small
	}
	get(admin.CreateTopic(ctx, partitions, replicas, configs, l.name))
	for {
		if ends, err := admin.ListEndOffsets(ctx, l.name); err == nil && ends.Error() == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// each runs a function for all clients at the same time, and returns its results.
func each[T any](l load, work func(client int) T) []T {
	results := make([]T, l.clients)
	var all sync.WaitGroup
	for client := range results {
		all.Go(func() { results[client] = work(client) })
	}
	all.Wait()
	return results
}

func (l load) latencies(byClient [][]time.Duration) figures {
	all := slices.Sorted(slices.Values(slices.Concat(byClient...)))
	return figures{
		"records":            float64(len(all)),
		"records_per_second": float64(len(all)) / l.duration.Seconds(),
		"p50_ms":             all[len(all)/2].Seconds() * 1000,
		"p99_ms":             all[len(all)*99/100].Seconds() * 1000,
	}
}
