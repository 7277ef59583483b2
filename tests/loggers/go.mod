module keld.invalid/loggers

go 1.27.0

require (
	go.uber.org/zap v1.28.0
	k8s.io/klog/v2 v2.140.0
)

require (
	github.com/go-logr/logr v1.4.4 // indirect
	go.uber.org/multierr v1.11.0 // indirect
)
