// Logs one message at each level to standard error, with the logger that the argument names.
package main

import (
	"log/slog"
	"os"

	"go.uber.org/zap"
	"k8s.io/klog/v2"
)

const message = "debug dump failed"

func each[Field any](levels ...func(string, ...Field)) {
	for _, log := range levels {
		log(message)
	}
}

func withSlog(logger *slog.Logger) {
	each(logger.Debug, logger.Info, logger.Warn, logger.Error)
}

func withZap(config zap.Config) {
	config.Level.SetLevel(zap.DebugLevel)
	logger := zap.Must(config.Build())
	each(logger.Debug, logger.Info, logger.Warn, logger.Error)
}

func main() {
	options := &slog.HandlerOptions{Level: slog.LevelDebug}
	switch os.Args[1] {
	case "slog":
		slog.SetLogLoggerLevel(slog.LevelDebug)
		withSlog(slog.Default())
	case "slog-text":
		withSlog(slog.New(slog.NewTextHandler(os.Stderr, options)))
	case "slog-json":
		withSlog(slog.New(slog.NewJSONHandler(os.Stderr, options)))
	case "zap-console":
		withZap(zap.NewDevelopmentConfig())
	case "zap-json":
		withZap(zap.NewProductionConfig())
	case "klog":
		each(klog.Infof, klog.Warningf, klog.Errorf)
	}
}
