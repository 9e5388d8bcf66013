# Runs a restore drill every night: it restores the newest backup into a scratch directory and
# verifies it. If the drill fails, the Job fails. See docs/backups.md#run-a-restore-drill.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: mainstay-backup-drill
  namespace: kube-system
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      activeDeadlineSeconds: 14400
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext: {runAsNonRoot: true, runAsUser: 65534, fsGroup: 65534}
          containers:
          - name: drill
            image: localhost/mainstay/etcd:3.7.4-mainstay.0.6.0
            command:
            - mainstayutl
            - drill
            - --from=s3://my-bucket/etcd?region=eu-west-1
            - --backup-credentials-file=/secrets/s3
            - --backup-key-file=/secrets/backup.key
            - --max-age=2h
            - --scratch-dir=/scratch
            securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false}
            volumeMounts:
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: scratch, mountPath: /scratch}
          volumes:
          - {name: secrets, secret: {secretName: mainstay-backup, defaultMode: 0440}}
          - {name: scratch, emptyDir: {}}
