/** Each sequence has violated a property in the past. To watch one: `npm run explore -- --verbose --replay 'SEQUENCE'`. */
export const PAST_BUGS = {
  "a client that had been given the new addresses blocked the rollback":
    "consumer=true; up active=target; up consumer=false; up active=source; destroy; up active=target; recover roll-back",
  "a rollback copied an empty tree":
    "default; up active=target; wipe zk-new1 zk-new2 zk-new3; up active=source",
  "finalizing deleted the only copy":
    "default; up active=target; wipe zk-new1 zk-new2 zk-new3; up finalized=true cleanUpSource=true",
  "a server that broke at the commit blocked the rollback":
    "default; up; up active=target @ intent commit#1 @ break zk-new1; recover roll-back",
  "an upgrade locked out the clients that log in with a password":
    "default; up active=target logins=true; up finalized=true; up version=3.9.6 @ intent try a login on zk-new1#1 @ kill; up; up logins=broken; up revert=1",
  "a failed change blocked the rollback":
    "default; up active=target; break zk-new1; up heap=512m; recover roll-back",
  "a target host with a broken login blocked the rollback":
    "default; up active=target; break-login zk-new1; recover roll-back",
  "a rollback read the logs of a voter that served, but whose login was broken":
    "default; up active=target; elect zk-new1; break-login zk-new1; up active=source",
  "new host names blocked the rollback":
    "default; up active=target; up rename=zk-new1 rename=zk-new2 rename=zk-new3; recover roll-back",
  "a rename during a standby left a replica running":
    "default; up; standby; up rename=zk-new1; up active=target; reboot zk-new2",
  "a rollback copied a target that was emptied after the checks":
    "default; up active=target; up active=source @ intent stop zk-old3#1 @ wipe zk-new1 zk-new2 zk-new3",
  "the preview missed that an undo would be refused":
    "target=1; up active=target; up active=source; up active=target @ intent tail#1 @ kill; wipe zk-new1; up @ intent tail#2 @ wipe zk-old1 zk-old3; up active=source",
  "a reinstalled target blocked a new consumer of the source":
    "target=1 forwarding=false; up active=target; up active=source; destroy; wipe zk-new1; up consumer=true",
  "the preview accepted an unreachable target host":
    "strategy=snapshot consumer=true; up; power-off zk-new3; up active=target",
  "a resumed move wrote into directories that were gone":
    "strategy=snapshot consumer=true; up; up active=target @ intent seed#1 @ kill; wipe zk-new1 zk-new3; up",
  "a change during a standby let a rebooted replica accept writes":
    "default; up; standby; up heap=512m; reboot zk-new1",
  "a wiped replica accepted writes after a reboot": "default; up; standby; wipe zk-new3; reboot zk-new3",
  "replacing a hung member timed out":
    "default; up active=target; up finalized=true; hang zk-new1; up replace=zk-new1:zk-new4",
  "a resumed commit opened the target beside a source that was started by hand":
    "default; up; up active=target @ intent commit#1 @ kill; enable zk-old1 zk-old2 zk-old3; up active=source",
  "a stack could not be finalized without its old hosts":
    "default; up active=target; power-off zk-old1 zk-old2 zk-old3; recover finalize",
  "replacing the migration's resource rolled back": "default; up active=target; up --replace=data",
  "replacing the ensemble's resource uninstalled it": "default; up; up --replace=ensemble",
  "the id of an abandoned addition was assigned again":
    "default; up active=target; up finalized=true; up add=zk-new4 @ intent start zk-new4a#2 @ kill; up revert=1 add=zk-new5",
  "a replaced member could form a second quorum":
    "default; up active=target; power-off zk-new3; up replace=zk-new3:zk-new4; repair zk-new3",
  "only up could end the pause of an interrupted commit":
    "default; up active=target @ intent commit#1 @ kill; recover-writes; recover roll-back",
  "status missed the outage after the first up was killed":
    "default; up active=target @ intent commit#1 @ kill",
  "an interrupted restart blocked finalizing":
    "default; up active=target; up heap=512m @ intent stop zk-new1#2 @ kill; recover finalize",
  "a replacement did not end the outage of a failed majority":
    "strategy=live; up active=target; fill-disk zk-new1; break zk-new3; up consumer=true; up replace=zk-new1:zk-new4; up; recover finalize",
  "the members of a hung ensemble were changed":
    "forwarding=false consumer=true; up active=target; up finalized=true; hang zk-new1 zk-new2 zk-new3; up add=zk-new5; repair zk-new2; up readdress=zk-new1:zk-new4; up replace=zk-new3:zk-new1; recover finalize",
  "a member could not be added while another was down":
    "default; up active=target; up finalized=true; hang zk-new1; up add=zk-new4",
  "a failed replacement blocked the rollback":
    "default; up active=target; power-off zk-new1; break zk-new4; up replace=zk-new1:zk-new4; recover roll-back",
  "a replacement that a rollback had interrupted could not be finished":
    "default; up active=target; break zk-new1 zk-new2 zk-new3; up readdress=zk-new2:zk-new4; up revert=1 active=source; recover finalize",
  "a migration enabled a member whose id had been passed on":
    "default; up active=target; break zk-new1 zk-new4; up replace=zk-new1:zk-new4; up revert=1 active=source; recover finalize",
  "the advice disabled a new member on which the quorum depended":
    "default; up active=target; break zk-new1; up replace=zk-new1:zk-new4; up revert=1 active=source; recover roll-back",
  "a refused replacement blocked the rollback":
    "target=5; up active=target; break zk-new1; up readdress=zk-new1:zk-new8; fill-disk zk-new4; recover roll-back",
  "a replacement that had only passed on an id could not be finished after a rollback":
    "default; up active=target; break zk-new1; up readdress=zk-new1:zk-new4; up revert=1 active=source; recover finalize",
  "the preview of a change missed that a member was cut off":
    "default; up active=target; partition zk-new1; up heap=512m",
  "a member could not be removed while two others hung":
    "target=5; up active=target; up finalized=true; hang zk-new2 zk-new4; up remove=zk-new1",
  "a member could not be added while two others hung":
    "target=5; up active=target; up finalized=true; hang zk-new2 zk-new4; up add=zk-new6 @ intent start zk-new4#3 @ kill; recover finalize",
  "an interrupted restart after an interrupted replacement blocked finalizing":
    "consumer=true; up active=target; break zk-new2; break app1; up readdress=zk-new2:zk-new4; repair zk-new2; up revert=1 heap=768m; up heap=640m; recover finalize",
  "the preview of a change after a rollback missed that the source was down":
    "default; up active=target; up active=source; power-off zk-old1 zk-old2; up heap=768m",
  "the preview of a rollback missed a partition of the source":
    "default; up active=target; partition zk-old1 zk-old2; up active=source",
  "the preview of a replaced resource missed that its target was gone":
    "default; up active=target; up finalized=true; power-off zk-new1 zk-new2 zk-new3; up --replace=data",
  "the preview of a finalized migration missed that its target hung":
    "default; up active=target; up finalized=true; hang zk-new1 zk-new2; up --replace=data",
  "the preview of an undo missed that the source hung":
    "strategy=live; up; standby; destroy @ undoing close zk-new3#2 @ kill; hang zk-old1 zk-old2 zk-old3; up version=3.9.4; up active=target; up active=source",
  "finalizing was refused for one reason at a time":
    "default; up active=target; up consumer=true @ intent still healthy app app1#2 @ kill; power-off zk-old1; recover finalize",
  "the preview of a change missed that a majority hung": "default; up; hang zk-new2 zk-new3; up heap=640m",
  "the preview of a resumed rollback hid the migration that follows it":
    "default; up active=target; power-off zk-old1; up active=source @ intent commit#5 @ kill; up active=target",
  "a resumed move started servers that had lost their copy":
    "default; up; up active=target @ intent start zk-new3#1 @ kill; wipe zk-new1 zk-new3; up",
  "a rollback that accepted a loss opened the source beside a target that SSH did not reach":
    "default; up active=target; cut-ssh zk-new1 zk-new2 zk-new3; up active=source acceptLoss=shown",
  "a rollback that accepted a loss left a majority of the target running":
    "default; up active=target; cut-ssh zk-new1 zk-new2; up active=source acceptLoss=shown",
  "a majority was replaced while its hosts were up without SSH":
    "default; up active=target; up finalized=true; break zk-new1 zk-new2; break-login zk-new1 zk-new2; up replace=zk-new1:zk-new4 replace=zk-new2:zk-new5 acceptLoss=shown; repair zk-new1 zk-new2",
  "a standby's closed servers kept a new consumer from being repointed":
    "default; up active=target; standby; up consumer=true",
  "members with the new list could not join after an interrupted addition":
    "default; up active=target; up finalized=true; up add=zk-new4 @ intent confirm zk-new1#2 @ break zk-new1 zk-new2 zk-new3; recover finalize",
  "a new member that had stopped before anybody listed it was refused for its data":
    "default; up active=target; up finalized=true; up add=zk-new4 @ intent stop zk-new1#1 @ fill-disk zk-new3; disable zk-new4; recover finalize",
  "the list of an unfinished new member kept a replacement from ending":
    "default; up active=target; up finalized=true; up add=zk-new5 @ intent start zk-new5a#2 @ hang zk-new1 zk-new2 zk-new3; repair zk-new1 zk-new2; up readdress=zk-new3:zk-new6",
  "the replacement of two members could not be finished after their return":
    "default; up active=target; break zk-new3; up replace=zk-new3:zk-new5; break zk-new1; up replace=zk-new1:zk-new6; recover finalize",
  "destroy removed the scripts of a server that had restarted":
    "default; up; break zk-new1; destroy @ intent stop zk-new3#2 @ repair zk-new1; up active=target",
  "an undo left a replica running that it had not started":
    "default; up active=target @ intent close zk-new3#2 @ kill; enable zk-new3; up active=source",
  "wiped replicas blocked the undo of their move for good":
    "default; up; standby; wipe zk-new1; wipe zk-new1 zk-new2; discard-standby; up active=target",
  "a damaged standby blocked every command after the state was lost":
    "default; up; standby; partition zk-new3; lose-state; up",
  "a migration refused the data that it had left on a target whose member was replaced":
    "default; up active=target; break zk-new1; up replace=zk-new1:zk-new4; up active=source; destroy; up active=target",
  "the preview of an undo missed that the fenced ensemble was gone":
    "target=1; up active=target; up active=source @ intent data guard#1 @ power-off zk-new1; up active=target",
  "the preview of a resumed move missed that its destination hung":
    "default; up; up active=target @ intent keep forwarding zk-old3#2 @ kill; hang zk-new1 zk-new2 zk-new3; up",
  "the preview of a resumed move missed an unreachable host":
    "default; up active=target @ intent close zk-new3#2 @ kill; break-login zk-new3; up",
  "a repointing from before two later moves was resumed":
    "consumer=true; up; up active=target @ intent resume writers of app 1#2 @ kill; up active=source @ done keep forwarding zk-new3#2 @ kill; up active=target",
  "the preview of a resumed move missed that its origin hung":
    "default; up active=target @ intent start zk-new3#4 @ kill; hang zk-old1 zk-old2 zk-old3; repair zk-old2; up",
  "an installation started an outdated copy that was enabled by hand":
    "default; up active=target; up active=source; destroy; enable zk-new1 zk-new2 zk-new3; up active=target",
  "a change restarted an outdated copy that was enabled by hand":
    "target=1; up active=target; up active=source; enable zk-new1; up heap=512m",
  "the preview of an undo missed an outdated copy that was enabled by hand":
    "default; up active=target; up active=source; up active=target @ intent prepare forwarding#2 @ kill; enable zk-new1 zk-new2; up active=source",
  "the preview of a repointing missed that the consumer was cut off":
    "default; up active=target; partition zk-new1 zk-new2 zk-new3; up consumer=true",
  "the refusal of entirely new hosts had no way out":
    "target=1; up active=target; up active=source; up --unknown replace=zk-new1:zk-new4; recover roll-back",
  "an unfinished replacement blocked the migration":
    "default; up; up replace=zk-new3:zk-new5; recover finalize",
  "a member that was cut off could not be replaced":
    "default; up active=target; up finalized=true; partition zk-new2; up replace=zk-new2:zk-new6",
  "an undo opened members beside a replica that it could not stop":
    "default; up; standby; up active=target @ intent tail#2 @ kill; break-login zk-new1 zk-new2 zk-new3; up active=source; repair zk-new2 zk-new3; up; reboot zk-new2",
  "the preview of finalizing missed a broken login on the target":
    "default; up active=target; break-login zk-new3; up finalized=true",
  "a failed verification lost the advice of its findings":
    "consumer=true; up active=target; lose-state; up active=source @ end#1 @ kill; enable zk-new1 zk-new2 zk-new3; recover roll-back",
  "a rollback that accepted a loss left crashed servers free to restart":
    "default; up active=target; break-login zk-new1 zk-new2; break zk-new1 zk-new2; up active=source acceptLoss=shown; repair zk-new1 zk-new2",
  "the undo of a second rollback hid the unfinished undo of the first":
    "target=1; up active=target; up active=source @ intent tail#1 @ kill; hang zk-new1; up @ intent freeze#3 @ kill; repair zk-new1; recover roll-back",
  "the preview of a repointing missed that the consumer reached only a minority":
    "default; up active=target; partition zk-new1 zk-new3; up consumer=true",
  "the preview of a repair missed a silent member":
    "default; up; up heap=512m @ intent start zk-new3#1 @ kill; hang zk-new1; up",
  "a rebooted member joined a replica that SSH had lost during the undo":
    "consumer=true; up; up active=target @ intent tail#1 @ cut-ssh zk-new2; reboot zk-new1",
  "a dead member that returned halfway through its replacement blocked the rollback":
    "default; up active=target; power-off zk-new2; up replace=zk-new2:zk-new5; reboot zk-new2; recover roll-back",
  "the preview of a rollback missed that an observer was cut off":
    "observers=true; up active=target; partition zk-old4; up active=source",
  "the preview of a repointing missed that the consumer's host was off":
    "forwarding=false consumer=true; up; up active=target @ intent restart app app1#1 @ power-off app1; up",
  "an undo left the writers of a newly declared consumer paused":
    "target=1; up active=target; up active=source; up active=target consumer=true @ intent pause writers of app 1#2 @ break zk-new1",
  "deferred work opened the target beside a source that was started by hand":
    "target=1; up; up active=target @ intent verify tree#2 @ power-off zk-new1; enable zk-old1 zk-old2 zk-old3; repair zk-new1; up active=source",
  "a leaving member was restarted with a list that lacked the leader":
    "default; up active=target; up finalized=true; up replace=zk-new2:zk-new4 @ intent stop zk-new2#2 @ kill; power-off zk-new4; repair zk-new4; up",
  "the preview missed that a standalone destination was cut off":
    "target=1 forwarding=false; up; partition zk-new1; up active=target",
  "the advice was to replace a host with a member":
    "default; up active=target; up finalized=true; fill-disk zk-new1; up replace=zk-new1:zk-new6 @ intent stop zk-new3#2 @ kill; up --unknown add=zk-new1; recover finalize",
  "a reboot during a rolling change left a member on its old files":
    "default; up active=target; up finalized=true; up add=zk-new6 @ intent stop zk-new1#2 @ kill; up @ intent stop zk-new2#2 @ reboot zk-new2; recover finalize",
  "the preview of an undo missed a destination that had started again":
    "target=1; up; up active=target @ intent verify tree#1 @ kill; up active=source @ undoing close zk-new1#2 @ kill zk-new1; wipe zk-new1; up active=source",
  "a resumed move failed on replicas that were wiped meanwhile":
    "consumer=true; up active=target; up active=source @ end#3 @ kill; up active=target @ intent data guard#1 @ kill; wipe zk-new1 zk-new3; wipe zk-new1 zk-new3; wipe zk-new2; up",
  "a member was disabled although the others could not form a quorum":
    "default; up active=target; up finalized=true; break zk-new1 zk-new3; up readdress=zk-new1:zk-new6; up revert=1 readdress=zk-new3:zk-new4; recover finalize",
  "a preview without the consent renewed the spent consent":
    "default; up active=target acceptLoss=shown; preview acceptLoss=false; power-off zk-new1 zk-new2 zk-new3; up active=source",
  "the consent of a killed migration accepted an empty target":
    "default; up active=target acceptLoss=shown @ intent keep forwarding zk-old3#2 @ kill; wipe zk-new1 zk-new2 zk-new3; up",
  "the consent of a killed rollback covered the loss of its donor":
    "default; up active=target; power-off zk-new1 zk-new2; up active=source acceptLoss=shown @ intent seed#1 @ kill; power-off zk-new3; up; up",
  "a replacement that a rollback had interrupted was refused for its own data":
    "default; up active=target; break zk-new2; up replace=zk-new2:zk-new6; up active=source; repair zk-new2 zk-new3; recover finalize",
  "a resumed undo deleted the only copy":
    "target=1; up active=target; up active=source @ intent arm zk-new1#2 @ wipe zk-new1; power-off zk-new1; recover-writes; repair zk-new1; recover-writes",
  "a member with its own files kept an undo from finishing":
    "default; up; up active=target @ intent close zk-new3#2 @ cut-ssh zk-new1; repair zk-new1; wipe zk-new3; up active=source",
  "two unreachable observers made a rollback ask for consent":
    "observers=true; up active=target; power-off zk-old4 zk-old5; up active=source; recover roll-back",
  "a cutover failed after a wiped replica had become the standby's leader":
    "default; up; standby; wipe zk-new3; elect zk-new3; up active=target",
  "a member that died halfway through its replacement could not be removed":
    "default; up active=target; up finalized=true; elect zk-new3; up replace=zk-new2:zk-new6 @ intent start zk-new6a#2 @ kill; up @ intent configure zk-new2#1 @ kill; power-off zk-new2; up; recover finalize",
  "the undo of a failed rollback used its consent to delete the only copy":
    "strategy=snapshot; up active=target; up active=source acceptLoss=shown @ done start zk-old3#1 @ wipe zk-new1 zk-new2 zk-new3",
  "a resumed move failed after an election on the source":
    "strategy=snapshot; up; up active=target @ intent data guard#2 @ kill; elect zk-old1; up",
  "a hung member that still listed a replaced one blocked the rollback":
    "target=5; up active=target @ intent commit#2 @ hang zk-new1 zk-new2 zk-new5; repair zk-new2; up readdress=zk-new5:zk-new8; recover roll-back",
  "an undo deleted the only copy of a source that was wiped just before its fence":
    "strategy=snapshot forwarding=false consumer=true; up; standby; up active=target @ intent pause writers of app 1#2 @ wipe zk-old1 zk-old2 zk-old3",
  "a new member made a restore that had served happen again":
    "target=1; up active=target; up finalized=true; up restoreFrom=1 @ intent start zk-new1#2 @ kill; reload-firewall zk-new1; up add=zk-new2",
  "a replacement without Pulumi's state was refused half way as a change of size":
    "target=5; up active=target; lose-state; power-off zk-new4; up readdress=zk-new4:zk-new7; recover finalize",
  "a full disk blocked an interrupted rollback after the state was lost":
    "default; up active=target; up active=source @ intent arm zk-new3#2 @ kill; fill-disk zk-new2; lose-state; recover roll-back",
  "the operator had to give up the writes to a source that was enabled by hand":
    "target=1 consumer=true; up; up active=target @ intent pin#5 @ power-off zk-new1; enable zk-old1 zk-old2 zk-old3; lose-state; up consumer=false; recover roll-back",
  "a finished replacement went unnoticed after a kill and a revert":
    "strategy=snapshot consumer=true; up; up readdress=zk-new2:zk-new4; up revert=1; recover finalize",
  "the advice to finish a replacement was refused because of the migration":
    "target=5 strategy=snapshot; up; up readdress=zk-new4:zk-new6; up revert=1; recover finalize",
  "a member of an empty ensemble never joined a leader with an older epoch":
    "default; up; elect zk-new3; elect zk-new3; wipe zk-new1 zk-new2; up --refresh; up version=3.9.4; recover roll-back",
  "the preview of an interrupted installation missed a partition":
    "default; up @ intent configure zk-new3#1 @ kill; partition zk-new1; up",
  "a rollback counted the disk of a member whose id had been passed on":
    "source=1; up active=target; fill-disk zk-new2 zk-new3; repair zk-new3; up replace=zk-new2:zk-new6; enable zk-new2; up revert=1; up active=source; recover roll-back",
  "the preview of an undo missed that the standalone target was cut off":
    "target=1; up active=target; partition zk-new1; up active=source @ done start zk-old3#2 @ kill; up revert=1",
  "nothing named the dead server to which the only old address was forwarded":
    "source=1 consumer=true; up; up active=target @ intent pause writers of app 1#1 @ power-off zk-new1; recover roll-back",
  "a consumer that was added during a standby was not rolled back":
    "forwarding=false; up active=target; standby; up consumer=true; destroy; recover roll-back",
  "the preview of an undo missed that the serving ensemble had lost its data":
    "target=1; up active=target; up active=source @ intent close zk-old3#2 @ kill; wipe zk-new1; up active=target",
  "recover left a consumer paused that Pulumi's state did not have":
    "source=1 target=1 forwarding=false; up active=target; up active=source consumer=true @ done start zk-old1#1 @ kill; recover-writes; recover roll-back",
  "a forwarded answer was taken for that of a stopped member":
    "consumer=true; up active=target; up heap=768m @ intent start zk-new2#2 @ kill; up active=source @ end#3 @ kill; recover roll-back",
  "nothing named the dead old host through which a consumer was forwarded":
    "source=1 consumer=true; up; standby; up active=target @ done stop forwarding zk-new3#2 @ power-off zk-old1; up; recover finalize",
  "members were changed while their hosts forwarded to the source":
    "consumer=true; up active=target; up active=source @ intent resume writers of app 1#2 @ kill; up readdress=zk-new1:zk-new6; recover roll-back",
  "a former member was added again with the id of its successor":
    "target=5; up active=target; up finalized=true; up rename=zk-new3; up readdress=zk-new3:zk-new7; enable zk-new3; up add=zk-new3",
  "a failed change started servers that a rollback had left stopped":
    "default; up active=target; up active=source; up version=3.8.4 @ begin#1 @ fill-disk zk-new2",
  "the outdated copy of a server that had missed a rollback blocked the migration":
    "default; up active=target; standby; power-off zk-old2; up active=source; repair zk-old2; up active=target",
  "the preview of a resumed commit missed that the destination was empty":
    "source=1 target=1; up active=target; up active=source @ intent commit#2 @ kill; wipe zk-old1; up",
  "the preview of a corrected installation missed that no host answered":
    "default; break zk-new1; up rename=zk-new1; repair zk-new1; power-off zk-new1 zk-new2 zk-new3; up revert=1; recover roll-back",
  "a full disk stopped a change of members without advice":
    "default; up active=target; up finalized=true; up restoreFrom=1 @ intent start zk-new3#2 @ kill; up version=3.8.4; up replace=zk-new3:zk-new5 @ intent stop zk-new2#2 @ fill-disk zk-new2; up readdress=zk-new2:zk-new6; recover roll-back",
  "the advice was to add a successor beside its predecessor":
    "default; up; partition zk-new1; up replace=zk-new1:zk-new5; up revert=1; recover finalize",
  "status took an unreachable ensemble for one that awaits its data":
    "strategy=live; up active=target; up finalized=true; power-off zk-new1 zk-new2 zk-new3; destroy",
  "the preview of a resumed move missed a partition between the ensembles":
    "default; up; up active=target @ intent prepare forwarding#2 @ kill; partition zk-old1 zk-old2 zk-old3; up",
  "a replica that a full disk had kept from being disabled blocked its undo":
    "strategy=live consumer=true; up; standby; stop-standby; fill-disk zk-new3; cut-ssh zk-new2; up active=target acceptLoss=shown; recover roll-back",
  "full disks on the old hosts blocked finalizing after a replacement":
    "source=5; up active=target; power-off zk-new3; up readdress=zk-new3:zk-new5; fill-disk zk-old1 zk-old2 zk-old3 zk-old4 zk-old5; recover finalize",
  "a closed replica without SSH was replaced as if it were dead":
    "source=5; up active=target; up active=source @ intent commit#5 @ hang zk-new1; up active=target @ intent tail#8 @ kill; cut-ssh zk-new1; up active=source; up replace=zk-new1:zk-new5; repair zk-new1; up active=target @ intent arm zk-old5#2 @ hang zk-new5; reboot zk-new2",
  "replicas that were wiped during an interrupted commit kept it from being withdrawn":
    "default; up; up active=target @ intent commit#1 @ kill; wipe zk-new1 zk-new3; enable zk-old1 zk-old2 zk-old3; up revert=1; recover roll-back",
  "an undo left servers disabled that were down when they were pinned":
    "default; up active=target; break zk-new1 zk-new2 zk-new3; up active=source @ intent pin#5 @ kill; reboot zk-new1 zk-new2; repair zk-new1 zk-new2 zk-new3; up active=target; up --refresh; recover finalize",
  "the advice for a target that had shrunk to one host was not data":
    "strategy=live forwarding=false; up active=target; up active=source; up remove=zk-new3; up remove=zk-new2; recover finalize",
  "the operator rolled back without putting the source back":
    "default; up active=target; lose-state; up source=false; recover roll-back",
  "a resumed repointing left the address of a replaced member":
    "target=5; up active=target; up consumer=true @ intent healthy app app1#1 @ kill; power-off zk-new5; up replace=zk-new5:zk-new7",
  "a closed member synced an undone copy into its own files, and served it later":
    "consumer=true; up; up active=target @ intent tail#1 @ cut-ssh zk-new2; reboot zk-new1; fill-disk zk-new1 zk-new2 zk-new3; up revert=1; recover finalize",
  "a new stack adopted an ensemble without one of its members":
    "default; up active=target; up active=source @ intent arm zk-new3#2 @ kill; fill-disk zk-new2; lose-state; up remove=zk-new2; wipe zk-new3; recover roll-back",
  "a rollback that accepted a loss was resumed although the lost hosts were back":
    "default; up active=target; power-off zk-new1 zk-new2; up active=source acceptLoss=shown @ intent seed#1 @ kill; power-off zk-new3; recover roll-back",
  "status missed the pause of a new consumer while its move was being undone":
    "source=1 target=1; up active=target; up active=source consumer=true @ done start zk-old1#1 @ kill; up active=target @ undoing start zk-old1#2 @ fill-disk zk-old1",
  "an undo deleted the only copy, because the emptied server's host ran no command":
    "target=1; up active=target; up active=source @ intent close zk-old3#2 @ kill; wipe zk-new1; break-login zk-new1; up active=target",
  "a change took the forwarded answers of the source for those of the members":
    "consumer=true; up active=target; up heap=768m @ intent start zk-new2#2 @ kill; up active=source @ end#3 @ kill; standby --keep; up --replace=data; recover roll-back",
  "a second replacement that had not begun blocked the rollback":
    "default; up active=target; break zk-new1; up replace=zk-new1:zk-new4; wipe zk-new3; up replace=zk-new3:zk-new5; recover roll-back",
  "the advice named a host that was no longer in hosts":
    "default; up active=target; break zk-new1; up replace=zk-new1:zk-new4; power-off zk-new4; up replace=zk-new4:zk-new5; recover roll-back",
  "a stopped replica without SSH restarted beside members that an undo had opened":
    "default; up; up active=target @ intent tail#1 @ cut-ssh zk-new2; reboot zk-new1; fill-disk zk-new2; up revert=1; power-off zk-new1 zk-new3; repair zk-new2; repair zk-new1 zk-new3",
  "a replacement that was postponed for a rollback kept that rollback from being undone":
    "default; up active=target; break zk-new1; up readdress=zk-new1:zk-new4; up active=source @ intent tail#5 @ kill; recover finalize",
  "the files of a server outside the move kept a commit from being withdrawn":
    "default; up active=target; up active=source @ intent arm zk-new3#2 @ kill; fill-disk zk-new2; lose-state; power-off zk-old2; up @ intent commit#1 @ kill; enable zk-new1 zk-new2 zk-new3; recover roll-back",
  "finalizing did not name the abandoned replacement that blocked it":
    "source=1; up active=target; fill-disk zk-new2 zk-new3; repair zk-new3; up replace=zk-new2:zk-new6; enable zk-new2; up revert=1; recover finalize",
  "the outdated replica of a discarded standby won an election after the rollback":
    "default; up active=target; standby; power-off zk-old2; up active=source; power-off zk-old3; enable zk-old2; recover roll-back",
  "a consumer could not be repointed through forwarding that led to a replaced member":
    "source=1 consumer=true; up; up active=target @ intent pause writers of app 1#1 @ power-off zk-new1; up readdress=zk-new1:zk-new5; recover roll-back",
  "the preview of two undos hid the rollback that follows them":
    "target=1; up active=target; up active=source @ intent tail#1 @ kill; hang zk-new1; up @ intent freeze#3 @ kill; repair zk-new1; partition zk-old3; up consumer=true",
  "an old host that had missed the rollback of a destroyed stack blocked a migration to other hosts":
    "default; up active=target; power-off zk-old1; destroy; up active=source replace=zk-new1:zk-new6; recover finalize",
  "status was OK although it could log in to no member":
    "default; up active=target; power-off zk-new3; up readdress=zk-new3:zk-new6; repair zk-new3; break-login zk-new1 zk-new2 zk-new6",
  "the ids that a removed ensemble had issued blocked the next installation":
    "default; up; break zk-new3; up readdress=zk-new3:zk-new5; destroy; repair zk-new3; up --refresh @ intent start zk-new3#2 @ break zk-new2; up revert=1; recover finalize",
  "the preview of a returned member's retirement hid that the repair would be refused":
    "default; up active=target; power-off zk-new3; up readdress=zk-new3:zk-new5; power-off zk-new2; up --refresh",
  "the undo of a rollback that had started over left the copy on the source":
    "default; up active=target; standby; fill-disk zk-old1; wipe zk-old1; up active=source; recover roll-back",
  "an undo enabled an outdated target that had been enabled by hand":
    "default; up active=target; up active=source; destroy; enable zk-new1 zk-new2 zk-new3; up rename=zk-new3; up; break zk-new1 zk-new2 zk-new3; up active=target; recover roll-back",
  "a deferred opening ignored the writes to a source that was enabled by hand and is down again":
    "target=1 strategy=snapshot; up; up active=target @ intent verify tree#2 @ power-off zk-new1; enable zk-old1 zk-old2 zk-old3; repair zk-new1; power-off zk-new1; repair zk-new1; break zk-old1 zk-old2; up heap=512m; recover finalize",
  "a standby kept an interrupted replacement from being finished":
    "default; up active=target; break zk-new1 zk-new4; up replace=zk-new1:zk-new4; hang zk-old1; standby --keep; up revert=1 readdress=zk-new4:zk-new6; recover finalize",
  "the preview of an undo with a consent hid that a majority was emptied":
    "target=1; up active=target; up active=source; up active=target @ intent tail#1 @ kill; wipe zk-new1; up @ intent tail#2 @ wipe zk-old1 zk-old3; up active=source; up active=target acceptLoss=shown @ undoing data guard#2 @ kill; up active=source",
  "cleanUpSource deleted the only copy of a target that was wiped while finalizing":
    "default; up active=target; up finalized=true cleanUpSource=true @ intent disable zk-old3#2 @ wipe zk-new1 zk-new2 zk-new3",
  "a former member that was enabled by hand led the ensemble unnoticed":
    "target=5 strategy=snapshot; up active=target; up finalized=true; up readdress=zk-new3:zk-new7; enable zk-new3; up heap=768m @ intent stop zk-new1#2 @ wipe zk-new1 zk-new2 zk-new4 zk-new5 zk-new7; recover finalize",
  "a failed destroy renewed a consent that had lapsed":
    "strategy=snapshot; up active=target; up active=source acceptLoss=shown @ done start zk-old3#1 @ wipe zk-new1 zk-new2 zk-new3; destroy; up active=source",
  "a replacement whose new server had never started blocked the rollback":
    "default; up active=target; break zk-new1 zk-new4; up replace=zk-new1:zk-new4; lose-state; recover roll-back",
  "a former member that ran with its old id was taken for a new member that had joined":
    "default; up active=target; up finalized=true; break zk-new3; up readdress=zk-new3:zk-new4; repair zk-new3; enable zk-new3; up add=zk-new3",
  "a running server was given another id in a rolling change":
    "default; up active=target; up finalized=true; fill-disk zk-new1; up replace=zk-new1:zk-new6 @ intent stop zk-new3#2 @ kill; up --unknown add=zk-new1; power-off zk-new1 zk-new2 zk-new3 zk-new6; up restoreFrom=1; enable zk-new1; repair zk-new1 zk-new2 zk-new6; recover roll-back",
  "the advice to withdraw one replacement also withdrew another that had begun":
    "default; up active=target; break zk-new3; up replace=zk-new3:zk-new5; break zk-new1; up replace=zk-new1:zk-new6; reboot zk-old2; repair zk-new1; recover finalize",
  "a stand-in with data could not finish its replacement without a leader":
    "default; up active=target; up finalized=true; up readdress=zk-new2:zk-new5 @ intent stop zk-new1#2 @ kill; up revert=1; hang zk-new1 zk-new2 zk-new3; recover roll-back",
  "finalizing claimed to have no login to a member that the same update removes":
    "default; up active=target; break zk-new1; up replace=zk-new1:zk-new4; power-off zk-new4; up replace=zk-new4:zk-new5; enable zk-new1; reload-firewall zk-new2 zk-new3 zk-new5; recover finalize",
  "the preview of a repointing missed that the forwarding of a rollback was cut off":
    "observers=true consumer=true; up active=target; up active=source acceptLoss=shown @ intent keep forwarding zk-new3#2 @ kill; up revert=1 @ done keep forwarding zk-new3#2 @ partition zk-new2; wipe zk-new3; partition zk-new1 zk-new3; up revert=1 heap=768m",
  "a dead member made finalizing impossible once the old hosts were retired":
    "default; up active=target; power-off zk-new1; recover retire",
  "the source could be removed after finalizing was killed before its first mark":
    "default; up active=target; up finalized=true @ intent mark zk-new3#1 @ kill; up source=false",
  "a leader without a login made finalizing impossible once the old hosts were retired":
    "default; up active=target; break-login zk-new2; recover retire",
  "deferred work started a member whose id had been passed on":
    "source=5; up; standby; up active=target @ intent tail#7 @ break zk-new3; break zk-old4; up replace=zk-new3:zk-new5; up revert=1; recover retire",
  "the preview of a removal missed that the leaving member, whose vote it needs, was cut off":
    "source=1; up active=target; up finalized=true; up add=zk-new6; enable zk-new6; partition zk-new6; up revert=1",
  "a replaced replica shared its epoch with the next migration, and was synced onto the abandoned copy":
    "default; up; standby; power-off zk-new2; up active=target acceptLoss=shown; up readdress=zk-new2:zk-new6; up replace=zk-new2:zk-new6; enable zk-new2",
  "emptied members of a reinstalled ensemble elected a leader that the third refused":
    "default; up; up --refresh; up heap=768m @ intent joined after zk-new1#2 @ kill; wipe zk-new1; up --replace=ensemble @ intent start zk-new3#2 @ wipe zk-new2; destroy; wipe zk-new1 zk-new2; up --refresh",
  "a host that an unfinished replacement had configured blocked the next installation":
    "source=1 strategy=snapshot; up; up replace=zk-new3:zk-new4; up readdress=zk-new1:zk-new6; break zk-new1; up revert=1 active=target; destroy; repair zk-new1; up readdress=zk-new2:zk-new3; up heap=768m; up active=target; recover roll-back",
  "the dead majority of a target without data could not be replaced":
    "default; up; power-off zk-new1 zk-new2; up replace=zk-new1:zk-new4 replace=zk-new2:zk-new5; repair zk-new1 zk-new2; recover finalize",
  "a leaving host's outdated records hid that its id had gone back to its predecessor":
    "default; up; hang zk-new3; up readdress=zk-new3:zk-new4; hang zk-new3; break zk-new3; up revert=1; repair zk-new3; up revert=1 add=zk-new5; up heap=640m; up active=target; recover finalize",
  "a migration did not name the reverted replacement that blocked it":
    "strategy=snapshot; up; standby; up --refresh; power-off zk-new3; up active=target; up readdress=zk-new3:zk-new5; power-off zk-new3; power-off zk-new3; up revert=5; recover retire",
  "a rollback did not start over if its standby's gap showed only at the cutover":
    "default; up active=target; up --refresh; standby; wipe zk-new1; wipe zk-new3; wipe zk-new2; up restoreFrom=1; up remove=zk-new2; wipe zk-new2; wipe zk-new2; up heap=640m; recover roll-back",
  "a deferred opening did not wait for old hosts that had been enabled by hand and switched off":
    "strategy=snapshot; up; up active=target @ intent verify tree#2 @ power-off zk-new1 zk-new2 zk-new3; enable zk-old1 zk-old2; repair zk-new1 zk-new2 zk-new3; power-off zk-old1 zk-old2; up --refresh; recover finalize",
  "a replaced member that a rollback had left frozen was never stopped":
    "strategy=live; up active=target; up active=source @ intent commit#4 @ cut-ssh zk-new3; repair zk-new3; up replace=zk-new3:zk-new5; up active=target",
  "a finalized stack was advised to set active to source":
    "default; up active=target; up finalized=true; up replace=zk-new1:zk-new6 @ intent stop zk-new2#2 @ kill; up revert=1; break zk-new3; up --unknown active=source; recover roll-back",
  "a change restarted an abandoned target that had been enabled by hand":
    "target=5; up active=target; up heap=768m @ intent joined after zk-new1#1 @ kill; up active=source; enable zk-new2 zk-new3 zk-new4; up active=target",
  "a server that a rollback had left out counted as opened":
    "strategy=snapshot; up active=target; power-off zk-old3; up active=source @ intent verify tree#2 @ power-off zk-old2; enable zk-new1 zk-new2; power-off zk-new1 zk-new2; repair zk-old2; up --refresh",
  "voters that had opened at different times counted as a quorum that has served":
    "source=5 strategy=snapshot; up; up active=target @ intent verify tree#2 @ power-off zk-new1 zk-new2; break zk-new3; repair zk-new1; up; enable zk-old1 zk-old2 zk-old3; power-off zk-old1 zk-old2 zk-old3; repair zk-new2; up",
  "status missed a source that had not opened, if the state lacked the migration":
    "source=1; up active=target @ intent keep forwarding zk-old1#2 @ kill; up active=source @ intent verify tree#2 @ power-off zk-old1",
  "a rollback had no way out while only one survivor listed the new member":
    "default; up active=target; power-off zk-new2; up readdress=zk-new2:zk-new6; up revert=1; recover roll-back",
  "the advice of a refused rollback alternated between the old and the new member":
    "default; up active=target; power-off zk-new2; up readdress=zk-new2:zk-new6; repair zk-new2; recover roll-back",
  "a replacement that failed before a rollback did not say that the rollback can proceed":
    "target=5; up active=target; power-off zk-new2; up readdress=zk-new2:zk-new6; break zk-new6; recover roll-back",
  "a rollback was advised to wait for a new member that could not start":
    "default; up active=target; power-off zk-new2; up readdress=zk-new2:zk-new6; repair zk-new3; break zk-new6; recover roll-back",
  "the copy that an earlier undo had left behind was taken for clients' writes":
    "default; up active=target; standby --keep; power-off zk-old3; up active=source @ intent expected tree#1 @ power-off zk-old2; recover roll-back",
  "a member took its id back from a replacement that was only cut off":
    "default; up active=target; up finalized=true; up heap=512m; up readdress=zk-new2:zk-new5 @ intent stop zk-new1#2 @ partition zk-new1 zk-new2 zk-new3; up revert=1; recover finalize",
  "a migration succeeded although only the old hosts had journaled its end":
    "target=1; up; up active=target @ intent stop zk-old3#2 @ cut-ssh zk-new1; recover retire",
  "an up with unchanged arguments did not copy the journal to a target that had missed the end of the migration":
    "target=1; up active=target; up active=source @ intent stop zk-new1#2 @ kill; up active=target @ intent stop zk-old3#2 @ cut-ssh zk-new1; repair zk-new1; up; recover retire",
  "the explorer expected a new migration to know the data of a destroyed one":
    "default; up active=target; up active=source; destroy; up readdress=zk-new1:zk-new4; wipe zk-old1 zk-old2 zk-old3",
  "a repointing that only the retired hosts had journaled blocked finalizing":
    "target=1 forwarding=false; up active=target; break-login zk-new1; up consumer=true; recover retire",
  "nothing explained the missing leader while a reverted replacement led":
    "source=1 target=5; up active=target; hang zk-new5; up readdress=zk-new5:zk-new6; up revert=1; elect zk-new5; recover retire",
  "putting a returned member back counted as a resize after the state was lost":
    "target=5 strategy=live; up active=target; power-off zk-new2; up heap=512m; repair zk-new2; power-off zk-new3; up readdress=zk-new3:zk-new7; up active=source; power-off zk-new3; up finalized=true; lose-state; repair zk-new2 zk-new3; recover roll-back",
  "a returned member was to be put back beside its listed successor after the state was lost":
    "strategy=snapshot; up active=target; power-off zk-new3; up readdress=zk-new3:zk-new6; up revert=1; power-off zk-new1; lose-state; recover roll-back",
  "a rollback without state waited for the repair of a target whose version had been changed":
    "default; up version=3.9.4; up revert=5; up active=target; fill-disk zk-new1; lose-state; recover roll-back",
  "a migration that was killed after its commit could not be finalized without the old hosts":
    "default; up; up active=target @ intent commit#2 @ kill; recover retire",
  "a rollback that was killed before its pause kept the target from being finalized without the old hosts":
    "default; up active=target; up active=source @ intent tail#1 @ kill; recover retire",
  "the target forgot the migration when its members were replaced while most old hosts were off":
    "default; up active=target; power-off zk-old1 zk-old2; power-off zk-new1; up replace=zk-new1:zk-new4; power-off zk-new2; up replace=zk-new2:zk-new5; power-off zk-new3; recover retire",
  "a rollback to a source that was off succeeded once the target had forgotten the migration":
    "source=1; up active=target; power-off zk-old1; power-off zk-new1; up replace=zk-new1:zk-new4; power-off zk-new2; up replace=zk-new2:zk-new5; power-off zk-new3; up replace=zk-new3:zk-new6 active=source; destroy",
  "the target forgot the migration when every replacement was killed before the migration's update":
    "source=1; up active=target; power-off zk-old1; power-off zk-new1; up readdress=zk-new1:zk-new4; power-off zk-new2; up readdress=zk-new2:zk-new5; power-off zk-new3; lose-state; up readdress=zk-new3:zk-new6 active=source",
  "a new installation took a former member's host for an ensemble that a move had left":
    "default; up; break zk-new3; up readdress=zk-new3:zk-new5; destroy; repair zk-new3; up --refresh @ intent start zk-new3#2 @ break zk-new2; up revert=1 replace=zk-new2:zk-new6; recover finalize",
  "a migration that followed a resumed rollback started a member whose id had been passed on":
    "source=1; up active=target; fill-disk zk-new2 zk-new3; repair zk-new3; up replace=zk-new2:zk-new6; enable zk-new2; up revert=1; up active=source; standby --keep; repair zk-new1 zk-new2; standby; up active=source; recover finalize",
  "a replaced member that was enabled by hand took its id back from a running successor":
    "default; up active=target; up finalized=true; up readdress=zk-new2:zk-new5 @ intent stop zk-new1#2 @ kill; up revert=1; hang zk-new1 zk-new2 zk-new3; up restoreFrom=1; up add=zk-new6; enable zk-new2; recover roll-back",
  "finalizing undid a rollback whose commit only the retired hosts had journaled":
    "default; up active=target; destroy @ intent tail#7 @ cut-ssh zk-new1 zk-new2 zk-new3; power-off zk-old1 zk-old2 zk-old3; repair zk-new1 zk-new2 zk-new3; up active=target finalized=true sourceRetired=true",
  "a dead member kept a killed migration from being finalized without the old hosts":
    "default; up; up active=target @ intent commit#2 @ kill; power-off zk-new1; recover retire",
  "the advice alternated between a member that was enabled by hand and its running successor":
    "default; up active=target; up finalized=true; up readdress=zk-new2:zk-new5 @ intent stop zk-new1#2 @ kill; up revert=1; hang zk-new1 zk-new2 zk-new3; up restoreFrom=1; destroy; enable zk-new2; repair zk-new3; up heap=512m; recover roll-back",
  "a returned member was stopped through systemd because no member could be inspected":
    "default; up active=target; power-off zk-new3; up readdress=zk-new3:zk-new6; repair zk-new3; break-login zk-new1 zk-new2 zk-new6; up finalized=true; up heap=640m; up consumer=true",
  "the preview of a repeated undo took servers that had been down for fenced ones":
    "default; up active=target; break zk-new1 zk-new2 zk-new3; up active=source @ intent pin#5 @ kill; reboot zk-new1 zk-new2; repair zk-new1 zk-new2 zk-new3; up active=target; up active=source @ intent expected tree#2 @ kill; break-login zk-new1 zk-new2 zk-new3; up active=target; recover-writes; recover roll-back",
  "an undo deleted the copy of a hung server that was wiped afterwards":
    "target=1 consumer=true; up active=target; up active=source @ intent tail#1 @ kill; hang zk-new1; up @ intent freeze#3 @ kill; power-off zk-new1; wipe zk-new1; repair zk-new1; up active=source",
  "a replacement that failed in a stack without state did not say that a rollback can proceed":
    "default; up active=target; power-off zk-new2; up readdress=zk-new2:zk-new6; repair zk-new3; break zk-new6; up revert=1 readdress=zk-new6:zk-new5; repair zk-new2; lose-state; recover roll-back",
  "a consent let finalizing reopen a pinned target, beside a source that had only been switched off":
    "default; up active=target; up active=source @ intent tail#7 @ cut-ssh zk-new1 zk-new2 zk-new3; power-off zk-old1 zk-old2 zk-old3; repair zk-new1 zk-new2 zk-new3; up active=target finalized=true sourceRetired=true acceptLoss=shown; repair zk-old1 zk-old2 zk-old3",
  "a resumed migration did not start over after a server had lost its copy":
    "default; up active=target; up active=source; up --unknown consumer=true; up active=target @ intent joined zk-new1 zk-new2 zk-new3#2 @ kill app1; wipe zk-new2; up",
  "the explorer did not renew a consent as advised":
    "source=1 forwarding=false; up active=target; wipe zk-old1; wipe zk-new1; up active=source acceptLoss=shown @ intent tail#2 @ kill; recover retire",
  "a new installation reused the id of a member whose host had failed during the removal":
    "observers=true; up remove=zk-new1; destroy @ intent stop zk-new3#2 @ cut-ssh zk-new3; up readdress=zk-new3:zk-new4; up active=target; wipe zk-new3",
  "a refused removal did not name the full disks that had kept the journal out of date":
    "default; up; standby; up active=target @ intent sessions before replication#2 @ kill; hang zk-new1 zk-new2 zk-new3; repair zk-new3; up rename=zk-new2; up active=source @ undone back up zk-new3#2 @ fill-disk zk-new1 zk-new2 zk-new3; up revert=1; fill-disk zk-old2; discard-standby; up --replace=ensemble",
  "an undo enabled the target beside a replica without a network, and a reboot let the two serve":
    "default; up; up active=target @ intent tail#1 @ kill; isolate zk-new2; up revert=1; repair zk-new2; reboot zk-new1; recover finalize",
  "the host of an abandoned replacement was added with a member's id, so a partition could elect two leaders":
    "default; up active=target; up finalized=true; up readdress=zk-new2:zk-new6 @ intent start zk-new2#2 @ kill; up readdress=zk-new6:zk-new5; up add=zk-new6; recover finalize",
  "a member could not be added while another was stopped":
    "default; up active=target; up finalized=true; disable zk-new1; up add=zk-new4",
  // Most changes of members above are refused now. These make the same changes once the migration is finalized.
  "finalized: a replaced member could form a second quorum":
    "default; up active=target; up finalized=true; power-off zk-new3; up replace=zk-new3:zk-new4; repair zk-new3; recover finalize",
  "finalized: a replacement did not end the outage of a failed majority":
    "default; up active=target; up finalized=true; fill-disk zk-new1; break zk-new3; up replace=zk-new1:zk-new4; up; recover finalize",
  "finalized: a failed replacement blocked the rollback":
    "default; up active=target; up finalized=true; power-off zk-new1; break zk-new4; up replace=zk-new1:zk-new4; recover finalize",
  "finalized: a replacement that a rollback had interrupted could not be finished":
    "default; up active=target; up finalized=true; break zk-new1 zk-new2 zk-new3; up readdress=zk-new2:zk-new4; up revert=1; recover finalize",
  "finalized: a migration enabled a member whose id had been passed on":
    "default; up active=target; up finalized=true; break zk-new1 zk-new4; up replace=zk-new1:zk-new4; up revert=1; recover finalize",
  "finalized: the advice disabled a new member on which the quorum depended":
    "default; up active=target; up finalized=true; break zk-new1; up replace=zk-new1:zk-new4 @ intent configure zk-new3#2 @ break zk-new3; up revert=1; recover finalize",
  "finalized: a refused replacement blocked the rollback":
    "target=5; up active=target; up finalized=true; break zk-new1; up readdress=zk-new1:zk-new8 @ begin#1 @ kill; fill-disk zk-new4; recover finalize",
  "finalized: a replacement that had only passed on an id could not be finished after a rollback":
    "default; up active=target; up finalized=true; break zk-new1; up readdress=zk-new1:zk-new4 @ begin#1 @ kill; up revert=1; recover finalize",
  "finalized: an interrupted restart after an interrupted replacement blocked finalizing":
    "consumer=true; up active=target; up finalized=true; break zk-new2; break app1; up readdress=zk-new2:zk-new4 @ end#2 @ kill; repair zk-new2; up revert=1 heap=768m; up heap=640m @ intent stop zk-new1#2 @ kill zk-new3; recover finalize",
  "finalized: the replacement of two members could not be finished after their return":
    "default; up active=target; up finalized=true; break zk-new3; up replace=zk-new3:zk-new5 @ intent unpack zk-new5a#2 @ kill; break zk-new1; up replace=zk-new1:zk-new6; recover finalize",
  "finalized: a migration refused the data that it had left on a target whose member was replaced":
    "default; up active=target; up finalized=true; break zk-new1; up replace=zk-new1:zk-new4; recover finalize",
  "finalized: the refusal of entirely new hosts had no way out":
    "target=1; up active=target; up finalized=true; up --unknown replace=zk-new1:zk-new4; recover finalize",
  "finalized: an unfinished replacement blocked the migration":
    "default; up active=target; up finalized=true; up replace=zk-new3:zk-new5 @ intent stop zk-new2#2 @ kill; recover finalize",
  "finalized: a dead member that returned halfway through its replacement blocked the rollback":
    "default; up active=target; up finalized=true; power-off zk-new2; up replace=zk-new2:zk-new5 @ intent configure zk-new3#2 @ kill; reboot zk-new2; recover finalize",
  "finalized: a replacement that a rollback had interrupted was refused for its own data":
    "default; up active=target; up finalized=true; break zk-new2; up replace=zk-new2:zk-new6 @ intent start zk-new6a#2 @ kill; cut-ssh zk-new3; repair zk-new2 zk-new3; recover finalize",
  "finalized: a hung member that still listed a replaced one blocked the rollback":
    "target=5; up active=target; up finalized=true; hang zk-new1 zk-new2 zk-new5; repair zk-new2; up readdress=zk-new5:zk-new8 @ intent retire zk-new5-replaced#1 @ hang zk-new1 zk-new2 zk-new5; recover finalize",
  "finalized: a replacement without Pulumi's state was refused half way as a change of size":
    "target=5; up active=target; up finalized=true; lose-state; power-off zk-new4; up readdress=zk-new4:zk-new7; recover finalize",
  "finalized: a finished replacement went unnoticed after a kill and a revert":
    "consumer=true; up active=target; up finalized=true; up readdress=zk-new2:zk-new4 @ end#3 @ kill; up revert=1; recover finalize",
  "finalized: the advice to finish a replacement was refused because of the migration":
    "target=5; up active=target; up finalized=true; up readdress=zk-new4:zk-new6 @ intent retire zk-new4-replaced#2 @ kill; up revert=1; recover finalize",
  "finalized: a rollback counted the disk of a member whose id had been passed on":
    "default; up active=target; up finalized=true; fill-disk zk-new2 zk-new3; repair zk-new3; up replace=zk-new2:zk-new6 @ intent stop zk-new3#2 @ power-off zk-new1; enable zk-new2; up revert=1; recover finalize",
  "finalized: members were changed while their hosts forwarded to the source":
    "consumer=true; up active=target; up finalized=true; up readdress=zk-new1:zk-new6; recover finalize",
  "finalized: the advice was to add a successor beside its predecessor":
    "default; up active=target; up finalized=true; partition zk-new1; up replace=zk-new1:zk-new5 @ intent start zk-new3#2 @ kill; up revert=1; recover finalize",
  "finalized: full disks on the old hosts blocked finalizing after a replacement":
    "default; up active=target; up finalized=true; power-off zk-new3; up readdress=zk-new3:zk-new5 @ intent stop zk-new2#2 @ fill-disk zk-new1; recover finalize",
  "finalized: a resumed repointing left the address of a replaced member":
    "target=5; up active=target; up finalized=true; power-off zk-new5; up replace=zk-new5:zk-new7; recover finalize",
  "finalized: a second replacement that had not begun blocked the rollback":
    "default; up active=target; up finalized=true; break zk-new1; up replace=zk-new1:zk-new4 @ intent configure zk-new3#2 @ break zk-new3; wipe zk-new3; up replace=zk-new3:zk-new5; recover finalize",
  "finalized: the advice named a host that was no longer in hosts":
    "default; up active=target; up finalized=true; break zk-new1; up replace=zk-new1:zk-new4 @ intent configure zk-new3#2 @ break zk-new3; power-off zk-new4; up replace=zk-new4:zk-new5; recover finalize",
  "finalized: a replacement that was postponed for a rollback kept that rollback from being undone":
    "default; up active=target; up finalized=true; break zk-new1; up readdress=zk-new1:zk-new4 @ intent stop zk-new3#1 @ hang zk-new4; recover finalize",
  "finalized: a consumer could not be repointed through forwarding that led to a replaced member":
    "consumer=true; up active=target; up finalized=true; power-off zk-new1; up readdress=zk-new1:zk-new5; recover finalize",
  "finalized: an old host that had missed the rollback of a destroyed stack blocked a migration to other hosts":
    "default; up active=target; up finalized=true; up replace=zk-new1:zk-new6; recover finalize",
  "finalized: status was OK although it could log in to no member":
    "default; up active=target; up finalized=true; power-off zk-new3; up readdress=zk-new3:zk-new6; repair zk-new3; break-login zk-new1 zk-new2 zk-new6; recover finalize",
  "finalized: the ids that a removed ensemble had issued blocked the next installation":
    "default; up active=target; up finalized=true; break zk-new3; up readdress=zk-new3:zk-new5; repair zk-new3; up --refresh; up revert=1; recover finalize",
  "finalized: the preview of a returned member's retirement hid that the repair would be refused":
    "default; up active=target; up finalized=true; power-off zk-new3; up readdress=zk-new3:zk-new5 @ intent stop zk-new2#2 @ repair zk-new3; power-off zk-new2; up --refresh; recover finalize",
  "finalized: a standby kept an interrupted replacement from being finished":
    "default; up active=target; up finalized=true; break zk-new1 zk-new4; up replace=zk-new1:zk-new4; up revert=1 readdress=zk-new4:zk-new6; recover finalize",
  "finalized: a replacement whose new server had never started blocked the rollback":
    "default; up active=target; up finalized=true; break zk-new1 zk-new4; up replace=zk-new1:zk-new4; lose-state; recover finalize",
  "finalized: the advice to withdraw one replacement also withdrew another that had begun":
    "default; up active=target; up finalized=true; break zk-new3; up replace=zk-new3:zk-new5 @ intent unpack zk-new5a#2 @ kill; break zk-new1; up replace=zk-new1:zk-new6; repair zk-new1; recover finalize",
  "finalized: finalizing claimed to have no login to a member that the same update removes":
    "default; up active=target; up finalized=true; break zk-new1; up replace=zk-new1:zk-new4 @ intent configure zk-new3#2 @ break zk-new3; power-off zk-new4; up replace=zk-new4:zk-new5; enable zk-new1; reload-firewall zk-new2 zk-new3 zk-new5; recover finalize",
  "finalized: deferred work started a member whose id had been passed on":
    "default; up active=target; up finalized=true; break zk-new3; up replace=zk-new3:zk-new5; up revert=1; recover finalize",
  "finalized: a replaced replica shared its epoch with the next migration, and was synced onto the abandoned copy":
    "default; up active=target; up finalized=true; power-off zk-new2; up readdress=zk-new2:zk-new6; up replace=zk-new2:zk-new6; enable zk-new2; recover finalize",
  "finalized: a host that an unfinished replacement had configured blocked the next installation":
    "default; up active=target; up finalized=true; up replace=zk-new3:zk-new4 @ intent stop zk-new1#2 @ break zk-new1; up readdress=zk-new1:zk-new6; break zk-new1; up revert=1; repair zk-new1; up readdress=zk-new2:zk-new3; up heap=768m; recover finalize",
  "finalized: a leaving host's outdated records hid that its id had gone back to its predecessor":
    "default; up active=target; up finalized=true; hang zk-new3; up readdress=zk-new3:zk-new4; hang zk-new3; break zk-new3; up revert=1; repair zk-new3; up revert=1 add=zk-new5; up heap=640m; recover finalize",
  "finalized: a migration did not name the reverted replacement that blocked it":
    "default; up active=target; up finalized=true; power-off zk-new3; up readdress=zk-new3:zk-new5 @ intent start zk-new2#2 @ kill; power-off zk-new3; power-off zk-new3; up revert=5; recover finalize",
  "finalized: a replaced member that a rollback had left frozen was never stopped":
    "default; up active=target; up finalized=true; cut-ssh zk-new3; repair zk-new3; up replace=zk-new3:zk-new5; recover finalize",
  "finalized: a rollback had no way out while only one survivor listed the new member":
    "default; up active=target; up finalized=true; power-off zk-new2; up readdress=zk-new2:zk-new6 @ intent start zk-new3#2 @ power-off zk-new3; up revert=1; recover finalize",
  "finalized: the advice of a refused rollback alternated between the old and the new member":
    "default; up active=target; up finalized=true; power-off zk-new2; up readdress=zk-new2:zk-new6 @ intent start zk-new3#2 @ power-off zk-new3; repair zk-new2; recover finalize",
  "finalized: a replacement that failed before a rollback did not say that the rollback can proceed":
    "target=5; up active=target; up finalized=true; power-off zk-new2; up readdress=zk-new2:zk-new6 @ intent stop zk-new3#2 @ kill; break zk-new6; recover finalize",
  "finalized: a rollback was advised to wait for a new member that could not start":
    "default; up active=target; up finalized=true; power-off zk-new2; up readdress=zk-new2:zk-new6 @ intent start zk-new3#2 @ power-off zk-new3; repair zk-new3; break zk-new6; recover finalize",
  "finalized: the explorer expected a new migration to know the data of a destroyed one":
    "default; up active=target; up finalized=true; up readdress=zk-new1:zk-new4; recover finalize",
  "finalized: nothing explained the missing leader while a reverted replacement led":
    "target=5; up active=target; up finalized=true; hang zk-new5; up readdress=zk-new5:zk-new6 @ intent confirm zk-new1#2 @ kill; up revert=1; elect zk-new5; recover finalize",
  "finalized: putting a returned member back counted as a resize after the state was lost":
    "target=5; up active=target; up finalized=true; power-off zk-new2; repair zk-new2; power-off zk-new3; up readdress=zk-new3:zk-new7 @ intent start zk-new1#2 @ kill; power-off zk-new3; up @ intent start zk-new2#2 @ power-off zk-new2; lose-state; repair zk-new2 zk-new3; recover finalize",
  "finalized: a returned member was to be put back beside its listed successor after the state was lost":
    "default; up active=target; up finalized=true; power-off zk-new3; up readdress=zk-new3:zk-new6 @ intent start zk-new2#2 @ power-off zk-new2; up revert=1; power-off zk-new1; lose-state; recover finalize",
  "finalized: the target forgot the migration when its members were replaced while most old hosts were off":
    "default; up active=target; up finalized=true; power-off zk-new1; up replace=zk-new1:zk-new4; power-off zk-new2; up replace=zk-new2:zk-new5; power-off zk-new3; recover finalize",
  "finalized: a rollback to a source that was off succeeded once the target had forgotten the migration":
    "default; up active=target; up finalized=true; power-off zk-new1; up replace=zk-new1:zk-new4; power-off zk-new2; up replace=zk-new2:zk-new5; power-off zk-new3; up replace=zk-new3:zk-new6; recover finalize",
  "finalized: the target forgot the migration when every replacement was killed before the migration's update":
    "default; up active=target; up finalized=true; power-off zk-new1; up readdress=zk-new1:zk-new4 @ end#1 @ kill; power-off zk-new2; up readdress=zk-new2:zk-new5 @ end#3 @ kill; power-off zk-new3; lose-state; up readdress=zk-new3:zk-new6; recover finalize",
  "finalized: a new installation took a former member's host for an ensemble that a move had left":
    "default; up active=target; up finalized=true; break zk-new3; up readdress=zk-new3:zk-new5; repair zk-new3; up --refresh; up revert=1 replace=zk-new2:zk-new6; recover finalize",
  "finalized: a migration that followed a resumed rollback started a member whose id had been passed on":
    "default; up active=target; up finalized=true; fill-disk zk-new2 zk-new3; repair zk-new3; up replace=zk-new2:zk-new6 @ intent stop zk-new3#2 @ power-off zk-new1; enable zk-new2; up revert=1; repair zk-new1 zk-new2; recover finalize",
  "finalized: a returned member was stopped through systemd because no member could be inspected":
    "default; up active=target; up finalized=true; power-off zk-new3; up readdress=zk-new3:zk-new6; repair zk-new3; break-login zk-new1 zk-new2 zk-new6; up; up heap=640m; up; recover finalize",
  "finalized: a replacement that failed in a stack without state did not say that a rollback can proceed":
    "default; up active=target; up finalized=true; power-off zk-new2; up readdress=zk-new2:zk-new6 @ intent start zk-new3#2 @ power-off zk-new3; repair zk-new3; break zk-new6; up revert=1 readdress=zk-new6:zk-new5; repair zk-new2; lose-state; recover finalize",
  "finalized: a new installation reused the id of a member whose host had failed during the removal":
    "default; up active=target; up finalized=true; up remove=zk-new1; up readdress=zk-new3:zk-new4; wipe zk-new4; wipe zk-new3; recover finalize",
  "a member that had missed an addition could have led beside the others while it was removed":
    "target=5; up active=target; up finalized=true; elect zk-new1; up replace=zk-new5:zk-new6 @ intent stop zk-new1#2 @ isolate zk-new4; up remove=zk-new4",
  "status was OK while the target served the data of an earlier stack":
    "default; up active=target; destroy; up revert=1 replace=zk-new2:zk-new5; enable zk-new1 zk-new3 zk-new5",
  "a leaving member that survived alone did not know the id of its replacement":
    "source=1 strategy=snapshot; up active=target; up finalized=true; up replace=zk-new2:zk-new5 @ intent stop zk-new1#2 @ power-off zk-new1 zk-new2 zk-new3; repair zk-new2; fill-disk zk-new5; up replace=zk-new1:zk-new2 replace=zk-new3:zk-new4 replace=zk-new5:zk-new6 acceptLoss=shown; repair zk-new5",
  "a rollback replaced writes on a copy that an unfinished undo had left":
    "target=1; up active=target; hang zk-new1; up active=source @ intent arm zk-new1#2 @ kill; up active=target; enable zk-old1 zk-old2 zk-old3; repair zk-new1; recover roll-back",
  "an undo stranded what clients had written after a rollback to the source's own files":
    "forwarding=false; up active=target; power-off zk-new1 zk-new2 zk-new3; up active=source acceptLoss=shown @ intent joined zk-old1 zk-old2 zk-old3#1 @ kill; repair zk-new1 zk-new2 zk-new3; up active=target; recover finalize",
  "an unreachable member that had missed an addition stayed listed while another one was replaced":
    "target=5 strategy=snapshot; up active=target; up finalized=true; up readdress=zk-new2:zk-new7 @ intent start zk-new5#2 @ power-off zk-new2; isolate zk-new2; isolate zk-new4; up readdress=zk-new4:zk-new6 @ intent confirm zk-new1#1 @ isolate zk-new1; reboot zk-new2",
  "two members that were cut off together could have led a survivor while they were replaced":
    "target=5; up active=target; up finalized=true; isolate zk-new1 zk-new5; up replace=zk-new1:zk-new6 replace=zk-new5:zk-new7",
  "a restart after a lost majority ignored the newer data of a host that an interrupted change had joined":
    "default; up active=target; up finalized=true; up replace=zk-new3:zk-new5 @ intent stop zk-new3#2 @ kill; power-off zk-new1 zk-new2; up replace=zk-new1:zk-new3 replace=zk-new2:zk-new4 acceptLoss=shown",
  "a change of settings started an outdated target during a move that had not touched it yet":
    "firewall=false; up active=target; up active=source; up active=target @ intent try fence#2 @ kill; enable zk-new1 zk-new2; hang zk-new1 zk-new3; up heap=512m",
  "a change of settings restarted a target that a move had emptied":
    "firewall=false; up active=target; up active=source; up active=target @ intent seed#2 @ kill; enable zk-new1 zk-new2; hang zk-new1; up heap=512m",
  "a change of settings restarted a target on a copy that its move had not started":
    "firewall=false; up active=target @ intent freeze#1 @ kill; enable zk-new1 zk-new2; hang zk-new1; up heap=512m",
  "stray writes counted as lost after the rollback that had their token was undone":
    "target=1 forwarding=false consumer=true; up; up active=target @ intent verify tree#2 @ power-off zk-new1; up active=source; enable zk-old1 zk-old2 zk-old3; repair zk-new1; power-off zk-new1; repair zk-new1; break zk-old1 zk-old2; up rename=zk-new1; up --refresh acceptLoss=shown; up active=source acceptLoss=shown @ intent data guard#2 @ suspend up 191; power-off zk-old2; up revert=1 --refresh acceptLoss=shown @ begin#2 @ go-offline; recover finalize",
  "the first stack rolled back underneath a second migration":
    "default; up active=target; second onward; destroy",
  "a stack of the same name in another backend restarted and removed the ensemble":
    "default; up; second twin; second --destroy; recover finalize",
  "the background recovery waited for its own lock for ever after the old addresses had moved":
    "source=5 target=5 firewall=false addresses=cloned; up; break zk-new4 zk-new5; up active=target; move-addresses; recover-in-background",
  "a consumer stayed paused after the partition that had failed its health check":
    "observers=true consumer=true; up active=target @ intent pause writers of app 1#2 @ partition zk-new1 zk-new2 zk-new3",
  "a consumer without forwarding stayed paused after such a partition":
    "forwarding=false consumer=true; up active=target @ intent commit#2 @ partition zk-new1 zk-new2 zk-new3",
  "a target that was installed while the source was unreachable lacked a setting, and no remedy was named":
    "source=1 forwarding=false; isolate zk-old1; up; repair zk-old1; up active=target; recover finalize",
  "after an unfinished installation, the preview accepted a new member that up refused":
    "default; up --refresh @ intent start zk-new3#2 @ kill zk-new1; up --unknown heap=512m @ intent stop zk-new2#2 @ go-offline; up add=zk-new4",
  "a run met its own lock after two old addresses had moved to one other machine":
    "source=5 target=1 addresses=cloned; up active=target; up heap=640m @ intent stop zk-new1#2 @ break zk-new1; repair zk-new1; move-addresses; up revert=1 heap=512m",
  "a forwarded consumer stayed paused because the old names had moved just before its health check":
    "consumer=true names=true; up active=target @ done keep forwarding zk-old3#1 @ move-names",
  "the refusal of a broken login named no host to repair":
    "firewall=false; up active=target; up active=source; break-login zk-new2; destroy; recover roll-back",
  "after a rename, a repointing took the holders of the old addresses for the old servers":
    "consumer=true firewall=false addresses=movable; up active=target; move-addresses; up rename=zk-new1",
  "a rollback opened the source although the lost target had returned during its copy":
    "default; up active=target; power-off zk-new1 zk-new2 zk-new3; up active=source acceptLoss=shown @ intent stage older data#1 @ repair zk-new1 zk-new2 zk-new3",
  "the preview did not announce the new copy for a server that was emptied before its verification":
    "default; up; up active=target @ intent start zk-new3#2 @ kill; wipe zk-new2; up",
  "status reported a pause although the target served before its commit was recorded":
    "forwarding=false firewall=false; up; standby; up; up active=target @ intent try fence#2 @ partition zk-new2",
  "a host that had missed the destroy of a second stack was refused without a way out":
    "strategy=snapshot; up; second onward; isolate zk-new1; second --destroy; recover retire",
  "a move could not be finished after clients had written and one server had lost the copied files":
    "firewall=false; up; standby; up --refresh acceptLoss=shown; up --replace=ensemble; up revert=5; up active=target @ intent pin#4 @ wipe zk-new1; recover finalize",
  "no advice gave an old host its address back after the new holder had died":
    "source=1 addresses=ssh; up active=target; move-addresses; power-off zk-new1; recover roll-back",
  "the preview did not announce the rehearsal that a deferred start made possible":
    "default; up; up active=target @ intent tail#8 @ kill; isolate zk-old3; up; repair zk-new2 zk-old3; recover finalize",
  "destroy opened an emptied target to a client of the new addresses":
    "existing=true; up active=target acceptForeignClients=true; start-job steady; destroy; stop-job; destroy",
  "after a move by snapshot, destroy opened the target to a client that kept dialling it":
    "strategy=snapshot existing=true; up active=target; start-job steady; destroy",
  "destroy opened the target to a rare client that only the removed forwarding had seen":
    "existing=true; up active=target; up active=source; start-job rare; up forwarding=false; destroy",
  "a discarded standby opened the target to a client that had been given its addresses":
    "existing=true; up; standby; start-job steady; discard-standby; recover finalize",
};
