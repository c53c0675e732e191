#!/usr/bin/perl
# crash_load.pl ROLE FILE NAME STOP: works on FILE until the file STOP exists, and prints a numbered line
# for each step that succeeded. A change may give EIO; any other error ends the program.
#   append   appends the line, always through the same descriptor
#   lock     writes it at the end that it has seen under a lock; without the lock it overwrites another's
#   read     only reads
use strict;
use warnings;
use Fcntl qw(:DEFAULT :flock SEEK_END);
use List::Util 'min';
use Time::HiRes qw(sleep time);

my ($role, $path, $name, $stop) = @ARGV;
my $file;

sub failed { $!{EIO} or die "$name: $_[0]: $!\n"; return 0 }
sub put { syswrite($file, $_[0]) or failed('write') }
sub pause { sleep(0.003); return 1 }

my %steps = (
	append => sub {
		$file or sysopen($file, $path, O_WRONLY | O_APPEND) or die "$name: open: $!\n";
		my $start = time;
		my $written = put($_[0]);
		sleep(rand(6 * min(time - $start, 0.02))); # a busy appender would starve the other mount
		return $written;
	},
	lock => sub {
		my $written = ($file || sysopen($file, $path, O_WRONLY) || failed('open'))
			&& (flock($file, LOCK_EX) || failed('lock'))
			&& (sysseek($file, 0, SEEK_END) || failed('seek'))
			&& pause() && put($_[0]);
		undef $file unless $written && (flock($file, LOCK_UN) || failed('unlock'));
		pause();
		return $written;
	},
	read => sub {
		$file or sysopen($file, $path, O_RDONLY | O_DIRECT) or die "$name: open: $!\n";
		open(my $again, '<', $path) or die "$name: open: $!\n";
		for my $from ($file, $again) {
			sysseek($from, 0, 0) && sysread($from, my $text, 4096) or die "$name: read: $!\n";
			$text eq "steady\n" or die "$name has read $text";
		}
		return close($again) || die "$name: close: $!\n";
	},
);

$| = 1;
for (my $number = 1; !-e $stop; $number++) {
	my $line = sprintf("%-7s %07d\n", $name, $number);
	print $line if $steps{$role}->($line);
}
