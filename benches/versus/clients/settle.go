package main

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// settle: the time until each member of a new consumer group (KIP-848) has one partition. The members only send
// heartbeats, and share a few connections, so that the clients leave the processors to the broker.
func settle(l load) figures {
	l.name = fmt.Sprint("settle-", l.clients)
	admin, group := kadm.NewClient(l.kafka()), fmt.Sprint("settle-", time.Now().UnixNano())
	if !get(admin.ListTopics(ctx)).Has(l.name) {
		l.createTopic(int32(l.clients), 1, nil)
	}
	connections := make([]*kgo.Client, 50)
	for n := range connections {
		connections[n] = l.kafka()
		for kadm.NewClient(connections[n]).FindGroupCoordinators(ctx, group).Error() != nil {
			time.Sleep(100 * time.Millisecond)
		}
	}
	owned := make([]atomic.Int32, l.clients)
	begin := beginMeasuring()
	for n := range owned {
		request := kmsg.NewConsumerGroupHeartbeatRequest()
		request.Group, request.MemberID = group, fmt.Sprintf("%022d", n)
		go l.member(connections[n%len(connections)], request, &owned[n])
	}
	for !eachHasOne(owned) {
		time.Sleep(10 * time.Millisecond)
	}
	return figures{"seconds": time.Since(begin).Seconds(), "members": float64(l.clients)}
}

func eachHasOne(owned []atomic.Int32) bool {
	for n := range owned {
		if owned[n].Load() != 1 {
			return false
		}
	}
	return true
}

// member confirms each new assignment at once. Otherwise it waits as long as the coordinator says.
func (l load) member(client *kgo.Client, plain kmsg.ConsumerGroupHeartbeatRequest, owned *atomic.Int32) {
	var partitions []int32
	request := plain
	request.RebalanceTimeoutMillis, request.SubscribedTopicNames = 300_000, []string{l.name}
	request.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for {
		response := get(request.RequestWith(ctx, client))
		err := kerr.ErrorForCode(response.ErrorCode)
		if kerr.IsRetriable(err) {
			// A new coordinator may still be loading.
			time.Sleep(100 * time.Millisecond)
			continue
		}
		check(err)
		request = plain
		request.MemberEpoch = response.MemberEpoch
		before := partitions
		if response.Assignment != nil {
			partitions, request.Topics = nil, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			for _, topic := range response.Assignment.Topics {
				partitions = topic.Partitions
				request.Topics = append(request.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic(topic))
			}
			owned.Store(int32(len(partitions)))
		}
		if slices.Equal(before, partitions) {
			time.Sleep(time.Duration(response.HeartbeatIntervalMillis) * time.Millisecond)
		}
	}
}
