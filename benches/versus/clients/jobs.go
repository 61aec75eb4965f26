package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func (l load) fillWithKeys(records, keys int, value []byte) {
	l.createTopic(1, 1, nil)
	if l.system == "klamm" {
		l.configureGroup("share.delivery.order", "key")
	}
	l.fill(records, func(number int) *kgo.Record {
		return &kgo.Record{Key: fmt.Appendf(nil, "%07d", number%keys), Value: value}
	})
}

// slowJobs: jobs of 10 ms with 1,000 keys, in order. A consumer group has work for only one of its members.
func slowJobs(l load) figures {
	job := func(*kgo.Record) { time.Sleep(10 * time.Millisecond) }
	if l.system == "kafka" {
		l.clients = 1
	}
	return l.drain(100_000, func(records int) func(int) worker {
		l.fillWithKeys(records, 1000, value)
		if l.system == "klamm" {
			return func(int) worker { return l.shareWorker(1, job) }
		}
		consumer := l.kafka(kgo.ConsumerGroup(l.name), kgo.ConsumeTopics(l.name))
		return func(int) worker {
			return func(running context.Context) int {
				fetches := consumer.PollRecords(running, 1)
				fetches.EachRecord(job)
				return fetches.NumRecords()
			}
		}
	})
}

// distinctKeys is the load "queue" with order by key.
func distinctKeys(l load) figures {
	return l.drain(2_000_000, func(records int) func(int) worker {
		l.fillWithKeys(records, records, value)
		return func(int) worker { return l.shareWorker(portion, func(*kgo.Record) {}) }
	})
}

type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) OnBrokerRead(_ kgo.BrokerMetadata, _ int16, bytes int, _, _ time.Duration, _ error) {
	c.Add(int64(bytes))
}

// tenKeys compares the bytes of all responses with those of the delivered values.
func tenKeys(l load) figures {
	var fetched, delivered byteCounter
	result := l.drain(100_000, func(records int) func(int) worker {
		l.fillWithKeys(records, 10, make([]byte, 1000))
		count := func(record *kgo.Record) { delivered.Add(int64(len(record.Value))) }
		return func(int) worker { return l.shareWorker(portion, count, kgo.WithHooks(&fetched)) }
	})
	result["fetched_by_delivered"] = float64(fetched.Load()) / float64(delivered.Load())
	return result
}

// due measures the lateness of 1,000 records per second, which were written in random order.
func due(l load) figures {
	l.createTopic(1, 1, map[string]*string{"delivery.delay.max.ms": new("3600000")})
	// The workers have joined by then.
	begin := time.Now().Add(8 * time.Second).UnixMilli()
	delays := rand.Perm(int(l.duration.Milliseconds()))
	l.fill(len(delays), func(number int) *kgo.Record {
		at := kgo.RecordHeader{Key: "klamm.deliver.at", Value: fmt.Append(nil, begin+int64(delays[number]))}
		return &kgo.Record{Value: value, Headers: []kgo.RecordHeader{at}}
	})
	beginMeasuring()
	running, stop := context.WithCancel(ctx)
	defer stop()
	var done atomic.Int64
	return l.latencies(each(l, func(int) (lateness []time.Duration) {
		work := l.shareWorker(portion, func(record *kgo.Record) {
			lateness = append(lateness, time.Since(time.UnixMilli(begin+int64(delays[record.Offset]))))
		})
		for done.Add(int64(work(running))) < int64(len(delays)) {
		}
		stop()
		return lateness
	}))
}
