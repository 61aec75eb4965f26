package main

import (
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const partitions = 64

// synced: each producer writes one record after the other, and each record is on disk before its acknowledgement.
func synced(l load) figures {
	switch l.system {
	case "kafka":
		l.createTopic(partitions, 1, map[string]*string{"flush.messages": new("1")})
	case "klamm":
		l.createTopic(partitions, 1, nil)
	}
	writers := each(l, func(int) func(int) {
		write := l.writer()
		for n := range 4 * partitions {
			write(n % partitions)
		}
		return write
	})
	begin := beginMeasuring()
	return l.latencies(each(l, func(client int) (times []time.Duration) {
		for n := client * partitions / l.clients; time.Since(begin) < l.duration; n++ {
			sent := time.Now()
			writers[client](n % partitions)
			times = append(times, time.Since(sent))
		}
		return times
	}))
}

func (l load) writer() func(partition int) {
	if l.system == "redis" {
		client := redis.NewClient(&redis.Options{Addr: l.address})
		return func(partition int) {
			check(client.XAdd(ctx, &redis.XAddArgs{Stream: fmt.Sprint(l.name, "-", partition), Values: []any{"value", value}}).Err())
		}
	}
	client := l.kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	return func(partition int) {
		check(client.ProduceSync(ctx, &kgo.Record{Partition: int32(partition), Value: value}).FirstErr())
	}
}

// commits: each client is a group that commits an offset every second.
func commits(l load) figures {
	l.createTopic(1, 1, nil)
	committers := each(l, l.committer)
	begin := beginMeasuring()
	return l.latencies(each(l, func(client int) (times []time.Duration) {
		for due := time.Duration(client) * time.Second / time.Duration(l.clients); due < l.duration; due += time.Second {
			time.Sleep(time.Until(begin.Add(due)))
			sent := time.Now()
			committers[client]()
			times = append(times, time.Since(sent))
		}
		return times
	}))
}

// committer returns a function that commits the next offset of a client's group.
func (l load) committer(client int) func() {
	admin, offset := kadm.NewClient(l.kafka()), kadm.Offset{Topic: l.name, LeaderEpoch: -1}
	commit := func() {
		offset.At++
		check(admin.CommitAllOffsets(ctx, fmt.Sprint(l.name, "-", client), kadm.OffsetsList{offset}.Offsets()))
	}
	commit()
	return commit
}
