package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/IBM/sarama"
)

func session(servers []string, topic, transactionalID string) {
	config := configure()
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
	// The default of three retries lasts for only 300 ms.
	config.Producer.Retry.Max = 100
	setTransactionalID(config, transactionalID)
	producer, err := sarama.NewSyncProducer(servers, config)
	check(err)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if fields := strings.Split(lines.Text(), "\t"); fields[0] == "send" || fields[0] == "fail" {
			partition, err := strconv.ParseInt(fields[1], 10, 32)
			check(err)
			key, value := sarama.StringEncoder(fields[2]), sarama.StringEncoder(fields[3])
			_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Partition: int32(partition), Key: key, Value: value})
			if fields[0] == "send" {
				check(err)
			} else if err == nil {
				log.Fatal("the record was accepted")
			}
		} else {
			check(changeTransaction(producer, fields[0]))
		}
		fmt.Println("done")
	}
	check(producer.Close())
}
