package main

import (
	"errors"
	"strconv"
	"sync/atomic"
	"time"
)

// Members of a group share its partitions, and nothing is lost while they come and go.
var groups = []Promise{
	{name: "group-rebalance", check: rebalance("range")},
	{name: "group-cooperative", check: rebalance("cooperative")},
	{name: "group-sync-kill9", check: killedBeforeSync},
	{name: "group-848-rebalance", needs: "consumer-groups-848", check: rebalance("server")},
	{name: "group-848-kill9", needs: "consumer-groups-848", check: consumerGroupKilled},
	{name: "share-group", needs: "share-groups", check: shareGroup},
	{name: "share-group-kill9", needs: "share-groups", check: shareGroupKilled},
	{name: "share-jobs-kill9", needs: "jobs", check: jobsKilled},
	{name: "static-member", check: staticMember},
}

const groupPartitions = 6

// shared reports whether each partition has exactly one owner, and all members own equally many.
func shared(partitions int, members ...Member) bool {
	all := map[int32]bool{}
	for _, member := range members {
		must(member.Err(), "member")
		owned := member.Owned()
		if len(owned) != partitions/len(members) {
			return false
		}
		for partition := range owned {
			all[partition] = true
		}
	}
	return len(all) == partitions
}

func rebalance(balancer string) func(Client) error {
	return func(client Client) error {
		topic, group := made(client, "group", groupPartitions), unique("group")
		handed := &seen{all: map[string]bool{}}
		var sent atomic.Int64
		var enough atomic.Bool
		loaded := make(chan error, 1)
		go func() {
			producer, err := client.Producer(ProducerOptions{linger: time.Millisecond})
			if err != nil {
				loaded <- err
				return
			}
			defer producer.Close()
			failed := &failures{}
			for !enough.Load() && failed.first() == nil {
				for range 100 {
					number := int(sent.Add(1)) - 1
					record := Record{Topic: topic, Partition: int32(number % groupPartitions), Value: []byte(strconv.Itoa(number))}
					producer.Send(record, func(_ Record, err error) { failed.add(err) })
				}
				failed.add(producer.Flush())
				for !enough.Load() && int(sent.Load())-handed.count() > 3000 {
					time.Sleep(time.Millisecond)
				}
			}
			loaded <- failed.first()
		}()
		defer enough.Store(true)
		join := func() Member {
			// In a cluster, the harness kills a node during this test. Only classic groups lose a generation with it.
			options := MemberOptions{group: group, topic: topic, balancer: balancer, mayRejoin: nodes > 1 && balancer != "server"}
			member, err := client.Member(options, handed.add)
			must(err, "join")
			return member
		}
		first := join()
		eventually("one member owns all", func() bool { return shared(groupPartitions, first) })
		second := join()
		eventually("two members share", func() bool { return shared(groupPartitions, first, second) })
		third := join()
		eventually("three members share", func() bool { return shared(groupPartitions, first, second, third) })
		must(first.Close(), "leave")
		eventually("the remaining two share", func() bool { return shared(groupPartitions, second, third) })
		must(second.Close(), "leave")
		eventually("the last owns all", func() bool { return shared(groupPartitions, third) })
		enough.Store(true)
		must(<-loaded, "load")
		eventually("every record was seen", func() bool { return handed.count() >= int(sent.Load()) })
		must(third.Close(), "leave")
		equal(set(numbers(0, int(sent.Load()))), handed.values(), "records seen")
		return nil
	}
}

// killedBeforeSync: the coordinator is killed after it has answered JoinGroup. The new generation is stored only with its
// assignment, so the next coordinator refuses SyncGroup, and the members must join again.
func killedBeforeSync(client Client) error {
	topic, group := made(client, "sync", 2), unique("sync")
	handed := &seen{all: map[string]bool{}}
	var isKilled atomic.Bool
	killed := make(chan error, 1)
	kill := func(members int) {
		if members == 2 && !isKilled.Swap(true) {
			var err error
			for range nodes {
				err = errors.Join(err, control("kill9"), control("start"))
			}
			killed <- err
		}
	}
	join := func() Member {
		options := MemberOptions{group: group, topic: topic, balancer: "cooperative", mayRejoin: true, beforeSync: kill}
		member, err := client.Member(options, handed.add)
		must(err, "join")
		return member
	}
	one := join()
	eventually("one member owns all", func() bool { return shared(2, one) })
	two := join()
	eventually("the leader assigns for both", isKilled.Load)
	must(<-killed, "kill")
	eventually("both share", func() bool { return shared(2, one, two) })
	sendNumbers(client, topic, 0, 0, 50)
	sendNumbers(client, topic, 1, 50, 100)
	eventually("every record was seen", func() bool { return handed.count() == 100 })
	must(one.Close(), "close")
	return two.Close()
}

// betweenKills kills each node once, so that every coordinator and leader moves. Before each kill and after the last one, it
// writes 100 more numbers to two partitions and calls read with their total.
func betweenKills(client Client, topic string, read func(total int)) {
	for kills := range int(nodes) + 1 {
		if kills > 0 {
			must(control("kill9"), "kill")
			must(control("start"), "start")
		}
		first := 100 * kills
		sendNumbers(client, topic, 0, first, first+50)
		sendNumbers(client, topic, 1, first+50, first+100)
		read(first + 100)
	}
}

// consumerGroupKilled: two members read all records, without a rebalance.
func consumerGroupKilled(client Client) error {
	topic, group := made(client, "modern", 2), unique("modern")
	handed := &seen{all: map[string]bool{}}
	join := func() Member {
		member, err := client.Member(MemberOptions{group: group, topic: topic, balancer: "server"}, handed.add)
		must(err, "join")
		return member
	}
	one, two := join(), join()
	eventually("both share", func() bool { return shared(2, one, two) })
	changes := one.Changes() + two.Changes()
	betweenKills(client, topic, func(total int) {
		eventually("every record was seen", func() bool { return shared(2, one, two) && handed.count() == total })
	})
	equal(changes, one.Changes()+two.Changes(), "changes of the assignments")
	must(one.Close(), "close")
	return two.Close()
}

func staticMember(client Client) error {
	topic, group := made(client, "static", 4), unique("static")
	handed := &seen{all: map[string]bool{}}
	join := func(instance string) Member {
		member, err := client.Member(MemberOptions{group: group, topic: topic, instance: instance}, handed.add)
		must(err, "join")
		return member
	}
	one := join("one")
	eventually("one member owns all", func() bool { return shared(4, one) })
	two := join("two")
	eventually("both share", func() bool { return shared(4, one, two) })
	before, changes := two.Owned(), one.Changes()
	must(two.Close(), "close")
	again := join("two")
	eventually("the restarted member owns two partitions", func() bool { return len(again.Owned()) == 2 })
	equal(before, again.Owned(), "partitions of the restarted member")
	for partition := range 4 {
		sendNumbers(client, topic, int32(partition), partition, partition+1)
	}
	eventually("both keep reading", func() bool { return handed.count() == 4 })
	equal(changes, one.Changes(), "changes the other member saw")
	must(one.Close(), "close")
	must(again.Close(), "close")
	return nil
}
