//go:build !old

package main

import (
	"time"

	"github.com/IBM/sarama"
)

func setTransactionalID(config *sarama.Config, id string) {
	config.Producer.Transaction.ID = id
	config.Producer.Transaction.Timeout = 10 * time.Minute
}

func changeTransaction(producer sarama.SyncProducer, step string) error {
	return map[string]func() error{"begin": producer.BeginTxn, "commit": producer.CommitTxn, "abort": producer.AbortTxn}[step]()
}
