# Appends numbers to /data/log under one lock, until /data/stop exists. Any error ends it.
use strict;
use Fcntl ':flock';
use IO::Handle;

open(my $log, '>', '/data/log') or die "open: $!\n";
flock($log, LOCK_EX) or die "lock: $!\n";
my $count = 0;
until (-e '/data/stop') {
	$!{ENOENT} or die "stat: $!\n";
	syswrite($log, ++$count . "\n") or die "write: $!\n";
	$count % 10 or $log->sync or die "fsync: $!\n";
	select(undef, undef, undef, 0.05);
}
close($log) or die "close: $!\n";
print "$count\n";
