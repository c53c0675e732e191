# forward.pl FROM TO: forwards a TCP port, as `ssh -L` does. Prints `ready`, and then the first two bytes that each
# caller sends, in hexadecimal.
use strict;
use warnings;
use IO::Select;
use IO::Socket::INET;

$| = 1;
$SIG{PIPE} = 'IGNORE';
my $port = IO::Socket::INET->new(LocalAddr => $ARGV[0], Listen => 64, ReuseAddr => 1) or die "$ARGV[0]: $!";
my $all = IO::Select->new($port);
my (%other, %silent);
print "ready\n";
while (my ($from) = $all->can_read) {
	if ($from == $port) {
		my $caller = $port->accept or next;
		my $node = IO::Socket::INET->new($ARGV[1]) or next;
		@other{$caller, $node} = ($node, $caller);
		$silent{$caller} = 1;
		$all->add($caller, $node);
	} elsif (sysread $from, my $bytes, 65536) {
		print unpack('H4', $bytes), "\n" if delete $silent{$from};
		print { $other{$from} } $bytes;
	} else {
		$all->remove($from, $other{$from});
		delete $silent{$_} for delete @other{$from, $other{$from}};
	}
}
